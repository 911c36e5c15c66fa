// Visits every page as a user who may read one topic and owns one tenant.
const fs = require('node:fs');
const { assert, broker, walk } = require('./walk');

walk(async (visit) => {
  const own = await broker(
    'listeners=SASL_PLAINTEXT://127.0.0.1:0',
    'sasl.enabled.mechanisms=PLAIN',
    'listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";',
    'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users=User:admin',
    'tidemark.edge.listener=127.0.0.1:0',
  );
  process.env.TIDEMARK_CLIENT_CONFIG = `${process.env.SCRATCH}/admin.properties`;
  fs.writeFileSync(
    process.env.TIDEMARK_CLIENT_CONFIG,
    'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password=secret\n',
  );
  own.cli('user add reader', 'a password');
  for (const name of ['open', 'hidden']) {
    own.cli(`produce ${name} {"t":7}`);
    own.cli(`group reset ${name}-group --topic ${name} --to earliest --yes`);
  }
  for (const line of [
    'acl allow reader read open',
    'acl allow reader describe --group open-group',
    'tenant add acme --user reader',
    'tenant add hidden',
    'device add acme pump',
    'edge invite hidden-site',
  ])
    own.cli(line);

  const stranger = await visit(own, { username: 'reader', password: 'wrong' });
  await stranger.page.getByRole('alert').getByRole('link', { name: 'Log in' }).waitFor();
  const { page, go, see, row, follow, press, fill, inspect } = await visit(own, {
    username: 'reader',
    password: 'a password',
  });
  const hidesTheRest = async () => assert.doesNotMatch(await page.innerText('body'), /hidden/);
  const isRefused = () => page.getByRole('alert').getByText('Ask an administrator').waitFor();
  const tryTo = async (verb) => {
    await press(verb);
    await isRefused();
    await press('Cancel');
  };
  await see('reader');
  await see('The overview needs the permission Describe');
  await follow('Topics');
  await row('open');
  await hidesTheRest();
  await follow('open');
  await row('{"t":7}');
  await press('Post a record');
  await tryTo('Post');
  await press('Delete');
  await fill('Type the name to confirm', 'open');
  await tryTo('Delete the topic');
  await follow('Plot');
  await row('(no key) 1 7 7 7');
  await follow('Partitions');
  await press('Add partitions');
  await tryTo('Add');
  await follow('Settings');
  await see('The settings need the permission');
  await go('#/topics/hidden');
  await isRefused();
  await inspect('refused');

  await follow('Groups and queues');
  await row('open-group consumer group Empty open 0 1');
  await hidesTheRest();
  await follow('open-group');
  await press('Reset offsets');
  await fill('New position', 'latest');
  await press('Preview');
  await tryTo('Reset');
  await follow('Edges');
  await isRefused();
  await hidesTheRest();
  await follow('Devices');
  await row('acme');
  await hidesTheRest();
  await follow('acme');
  await row('pump');
  await go('#/devices/hidden');
  await isRefused();
  assert.equal(own.cli('consume open'), '{"t":7}\n');
  // The administrator of a tenant sees the tenant's users and their ACLs.
  await follow('Users and ACLs');
  await row('reader SCRAM-SHA-256');
  await hidesTheRest();

  const settings = fs.readFileSync(process.env.TIDEMARK_CLIENT_CONFIG, 'utf8');
  const ofReader = `${process.env.SCRATCH}/reader.properties`;
  fs.writeFileSync(ofReader, settings.replace('admin', 'reader').replace('secret', 'a password'));
  assert.match(own.cli(`cluster status --json --client-config ${ofReader}`), /"state":"up"/);

  const edge = await broker(`tidemark.join.token=${own.cli('edge invite site').trim()}`, 'tidemark.join.proxy=none');
  await edge.post('v1/streams/t/records', {});
  own.cli('acl allow reader describe site.t');
  await follow('Mirrors');
  await see('needs Read on topic site.__mirror_state');
  await isRefused();
  own.cli('acl allow reader read site.__mirror_state');
  await page.reload();
  await row('site.t t exact mirroring');

  const admin = await visit(own, { username: 'admin', password: 'secret' });
  await admin.follow('Users and ACLs');
  await admin.row('reader SCRAM-SHA-256');
  await admin.inspect('users');
  await admin.follow('reader');
  await admin.press('Create an ACL');
  await admin.fill('User', 'reader');
  await admin.fill('Name', 'hid*');
  await admin.inspect('acl');
  await admin.press('Create');
  await admin.row('User:reader allow read each topic that begins with hid');
  await admin.inspect('acls');
  await go('#/topics/hidden');
  await row('{"t":7}');
  await admin.press('Delete allow User:reader read on each topic that begins with hid');
  await admin.press('Delete the ACL');
  await isRefused();
  await admin.follow('Users');
  await admin.press('Delete reader');
  await admin.press('Delete the user');
  await admin.see('No user has a password');
});
