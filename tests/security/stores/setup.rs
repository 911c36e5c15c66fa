//! A directory with the files of OpenSSL and keytool, and brokers and clients that use them.

use std::{fs, net::SocketAddr, path::Path};

use tidemark_client::{Client, ClientConfig};

use crate::security::listeners::server::Directory;

pub const SSL: &str = "listeners=SSL://127.0.0.1:0";

/// Returns a working directory with a private copy of `files`.
pub fn directory() -> Directory {
    let dir = Directory::new();
    for file in Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/security/stores/files").read_dir().unwrap() {
        let file = file.unwrap();
        dir.write(file.file_name().to_str().unwrap(), fs::read(file.path()).unwrap());
    }
    dir
}

pub fn read(dir: &Directory, name: &str) -> String {
    fs::read_to_string(dir.path().join(name)).unwrap()
}

/// Reads client settings that are separated by blanks. Files are in `dir`.
pub fn client_config(dir: &Directory, settings: &str) -> Result<ClientConfig, String> {
    let pair = |setting: &str| match setting.split_once('=').unwrap() {
        (key, name) if key.ends_with(".location") => (key.to_owned(), dir.path().join(name).display().to_string()),
        (key, value) => (key.to_owned(), value.to_owned()),
    };
    let pairs = ["security.protocol=SSL"].into_iter().chain(settings.split_whitespace()).map(pair);
    ClientConfig::new::<&str>([]).with_properties(pairs).map_err(|error| error.to_string())
}

/// Connects to a port of `localhost` with the client library. A failure must be one that is not retried.
pub async fn connect(dir: &Directory, address: SocketAddr, settings: &str) -> Result<(), String> {
    let bootstrap = vec![format!("localhost:{}", address.port())];
    let config = ClientConfig { bootstrap, ..client_config(dir, settings)? };
    let error = Client::connect(config).await.err();
    assert!(error.as_ref().is_none_or(|error| !error.retryable()), "{settings}: {error:?}");
    error.map_or(Ok(()), |error| Err(error.to_string()))
}

/// Returns the settings of a broker with a listener for each set of settings. The listeners are `L0`, `L1` and so on.
pub fn listeners(cases: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let (mut addresses, mut protocols, mut lines) = (Vec::new(), Vec::new(), String::new());
    for (index, settings) in cases.into_iter().enumerate() {
        addresses.push(format!("L{index}://127.0.0.1:0"));
        protocols.push(format!("L{index}:SSL"));
        lines.extend(settings.as_ref().split_whitespace().map(|setting| format!("listener.name.l{index}.{setting}\n")));
    }
    format!("{lines}listeners={}\nlistener.security.protocol.map={}", addresses.join(","), protocols.join(","))
}
