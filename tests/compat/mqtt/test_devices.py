"""Devices that log in with certificates from OpenSSL, and with tokens from PyJWT."""

import base64
import ssl
import subprocess
import time

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def issue(home, name, subject, issuer=None, extensions=None, days=2):
    """Writes NAME.crt, and NAME.pem with the key and the chain. Without extensions, OpenSSL 3.0 makes version 1."""
    line = f"openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key -subj {subject}"
    line += f" | openssl x509 -req -CA {issuer}.crt -CAkey {issuer}.key" if issuer else " -x509"
    line += f" -extfile <(echo {extensions})" if extensions else ""
    line += f" -days {days} > {name}.crt && cat {name}.key {name}.crt {f'{issuer}.crt' if issuer else ''} > {name}.pem"
    subprocess.run(["bash", "-c", line], cwd=home, check=True, capture_output=True)
    return home / f"{name}.pem"


def der(pem):
    return base64.b64encode(ssl.PEM_cert_to_DER_cert(pem.with_suffix(".crt").read_text())).decode()


def post(site, pem, version=ssl.TLSVersion.TLSv1_3):
    context = site.tls(pem)
    context.maximum_version = version
    return site.request("device_http", "POST /telemetry", 1, context)


def test_only_the_tenants_own_ca_vouches_for_a_device(site, tmp_path):
    ca, subject = issue(tmp_path, "ca", "/CN=works"), "/O=Acme/CN=pump"
    issue(tmp_path, "forged", "/CN=works")
    issue(tmp_path, "middle", "/CN=middle", "ca", "basicConstraints=CA:TRUE")
    assert [site.manage(f"POST /v1/tenants/{name}", {"trusted-ca": [{"cert": der(ca)}]}) for name in "ab"] == [201, 409]
    site.run("device add a pump")
    credential = {"type": "x509-cert", "auth-id": "cn=pump, o=Acme", "secrets": [{}]}
    assert site.manage("PUT /v1/credentials/a/pump", [credential]) == 204
    pump, client = issue(tmp_path, "pump", subject, "ca"), "extendedKeyUsage=clientAuth"
    assert post(site, pump) == post(site, pump, ssl.TLSVersion.TLSv1_2) == 202
    assert post(site, issue(tmp_path, "deep", subject, "middle", client)) == 202
    for pem in [
        None,
        site.admin,
        issue(tmp_path, "unknown", "/CN=unknown", "ca", client),
        issue(tmp_path, "of-device", subject, "unknown", client),
        issue(tmp_path, "of-forger", subject, "forged"),
        issue(tmp_path, "server", subject, "ca", "extendedKeyUsage=serverAuth"),
    ]:
        assert post(site, pem) == 401, pem
    connected = site.connect("device_mqtt", pump)
    assert connected.code == "Success"
    site.manage("PUT /v1/tenants/a", {})
    assert connected.next() == "Not authorized"


def test_the_first_login_can_register_a_device_that_is_its_own_ca(site, tmp_path):
    pem = issue(tmp_path, "own", "/CN=meter")
    anchor = {"cert": der(pem), "auto-provisioning-enabled": True, "auto-provisioning-device-id-template": "m-{{subject-cn}}"}
    assert site.manage("POST /v1/tenants/auto", {"trusted-ca": [anchor]}) == 201
    assert post(site, pem) == post(site, pem) == 202
    assert site.run("consume hono.telemetry.auto -k :") == "m-meter:1\n" * 2
    site.run("device disable auto m-meter")
    assert post(site, pem) == 404


KEYS = {
    "ES256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "ES384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "PS256": lambda: rsa.generate_private_key(65537, 2048),
    "EdDSA": ed25519.Ed25519PrivateKey.generate,
}


@pytest.mark.parametrize("algorithm", KEYS)
def test_a_token_holds_until_it_expires(site, algorithm):
    key, now = KEYS[algorithm](), int(time.time())
    public = base64.b64encode(key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).decode()
    site.run(f"tenant add {algorithm}")
    site.run(f"device add {algorithm} pump")
    credential = {"type": "rpk", "auth-id": "p", "secrets": [{"key": public}]}
    assert site.manage(f"PUT /v1/credentials/{algorithm}/pump", [credential]) == 204

    def status(signer=(key, algorithm), **changes):
        claims = {"tid": algorithm, "sub": "p", "aud": ["hono-adapter"], "iat": now, "exp": now + 600, **changes}
        headers = {"Authorization": f"Bearer {jwt.encode(claims, *signer)}"}
        return site.request("device_http", "POST /event", 1, site.tls(), headers)

    assert status() == 202
    assert {status(signer) for signer in [(KEYS[algorithm](), algorithm), (None, "none"), (public, "HS256")]} == {401}
    assert {status(iat=now + start, exp=now + end) for start, end in [(-60, -1), (900, 999), (0, 90_000)]} == {401}
    token = jwt.encode({"iat": now, "exp": int(time.time()) + 4}, key, algorithm)
    connected = site.connect("device_mqtt", login=("unused", token), client_id=f"tenants/{algorithm}/devices/p")
    assert (connected.code, connected.next()) == ("Success", "Not authorized")
