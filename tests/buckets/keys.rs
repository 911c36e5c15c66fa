//! Where the keys come from. Every service that could be asked is a mock on loopback.

use std::fs;

use tidemark_store::StoreConfig;

use super::mock::{Mock, refusal, response};
use crate::program::{self, CommandOutput};

const JSON: &str =
    r#"{"AccessKeyId":"LENT","SecretAccessKey":"s","Token":"session","Expiration":"2999-01-01T00:00:00Z"}"#;
pub const XML: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>LENT</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
    <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>\
    </AssumeRoleWithWebIdentityResponse>";

struct Cloud {
    bucket: Mock,
    keys: Mock,
}

impl Cloud {
    fn start() -> Self {
        let keys = |head: &str| match head.split(' ').nth(1).unwrap_or_default() {
            path if path.contains("RoleArn=wrong") => refusal("403 Forbidden", "AccessDenied"),
            path if path.contains("AssumeRoleWithWebIdentity") => response("200 OK", XML),
            path if path.ends_with("/role") => response("200 OK", JSON),
            _ => response("200 OK", "role"),
        };
        Self { bucket: Mock::start(None, |_| refusal("403 Forbidden", "AccessDenied")), keys: Mock::start(None, keys) }
    }

    fn run(&self, line: &str, variables: &[(&str, &str)]) -> CommandOutput {
        let mut command = program::command(&line.split(' ').collect::<Vec<_>>());
        command
            .env_clear()
            .env("AWS_ENDPOINT_URL", self.bucket.url())
            .env("TIDEMARK_BOOTSTRAP", self.bucket.address.to_string());
        for name in ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT", "AWS_ENDPOINT_URL_STS"] {
            command.env(name, self.keys.url());
        }
        CommandOutput::of(command.envs(variables.iter().copied()).output().unwrap())
    }

    fn assert_lent_key_is_used(&self) {
        let head = self.bucket.heads().pop().unwrap();
        assert!(head.contains("Credential=LENT/") && head.contains("x-amz-security-token: session"), "{head}");
    }
}

#[test]
fn without_keys_no_connection_is_opened_unless_the_instance_is_chosen() {
    let cloud = Cloud::start();
    let incomplete = [
        ("AWS_ACCESS_KEY_ID", "", "there are no keys"),
        ("AWS_ROLE_ARN", "role", "there are no keys"),
        ("AWS_ACCESS_KEY_ID", "id", "set AWS_SECRET_ACCESS_KEY"),
        ("AWS_SECRET_ACCESS_KEY", "secret", "set AWS_ACCESS_KEY_ID"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "token", "set AWS_ROLE_ARN"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &cloud.keys.url(), "set AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
    ];
    for line in ["store check s3://lake", "export t --follow -o s3://lake"] {
        cloud.run(line, &[]).fails_with("there are no keys");
        incomplete.iter().for_each(|(name, value, error)| cloud.run(line, &[(name, value)]).fails_with(error));
    }
    let line = "store check s3://lake --s3-credentials instance";
    cloud.run(line, &[("AWS_EC2_METADATA_DISABLED", "true")]).fails_with("forbids");
    assert_eq!((cloud.bucket.heads(), cloud.keys.heads()), (vec![], vec![]));

    cloud.run(line, &[]).fails_with("the key from the machine's metadata service needs");
    cloud.assert_lent_key_is_used();
}

#[test]
fn a_pod_exchanges_its_token_for_keys() {
    let (cloud, file) = (Cloud::start(), tempfile::NamedTempFile::new().unwrap());
    let (line, path) = ("store check s3://lake", file.path().to_str().unwrap());
    fs::write(path, "\u{feff}proof-of-\nidentity\r\n").unwrap();
    let web = |role| [("AWS_WEB_IDENTITY_TOKEN_FILE", path), ("AWS_ROLE_ARN", role)];
    let url = cloud.keys.url() + "/role";
    let pod = [("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", path), ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url)];
    for (variables, source) in [(web("right"), "web identity needs"), (pod, "pod identity needs")] {
        cloud.run(line, &variables).fails_with(source);
        assert!(cloud.keys.heads().pop().unwrap().split([' ', '=', '\n']).any(|word| word == "proof-of-identity"));
        cloud.assert_lent_key_is_used();
    }
    let error = cloud.run(line, &web("wrong")).error();
    assert!(error.contains("no keys from the web identity: 403") && !error.contains("proof-of"), "{error}");
    for (content, error) in [(&b"\n"[..], "is empty"), (b"a\0b", "special character"), (b"\xff\xfea\0", "UTF-8")] {
        fs::write(path, content).unwrap();
        cloud.run(line, &pod).fails_with(error);
    }
}

#[test]
fn a_secret_is_never_printed() {
    let cloud = Cloud::start();
    let in_endpoint = format!("store check s3://lake --s3-endpoint http://id:hush@{}", cloud.bucket.address);
    for line in ["store check s3://id:hush@lake", "store check s3://lake", &in_endpoint] {
        let error = cloud.run(line, &[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "hush")]).error();
        assert!(!error.contains("hush"), "{error}");
    }
    let config = StoreConfig { secret_access_key: Some("hush".into()), ..StoreConfig::default() };
    assert!(!format!("{config:?}").contains("hush"));
}
