//! `tidemark device import` with files as people save them.

use serde_json::json;

use super::setup::*;
use crate::program::tidemark_with;

#[test]
fn every_spelling_of_a_file_gives_the_same_devices() {
    let (broker, _) = acme();
    for file in [
        "id,password,via,enabled,ext.site\n007,1.50,a b,,hall\nx:y,,,false,\n",
        "\u{feff}ID;Password;Via;Enabled;Ext.site\r\n\r\n\"007\";1.50;\"a;b\";;hall\r\nx:y;;;FALSE;\r\n;;;;\r\n",
        "Device ID, password, via, enabled, ext.site\n007, 1.50, a b, yes, hall\nx:y, , , no,",
    ] {
        manage(&broker, "DELETE devices/acme", &json!(null));
        let printed = tidemark_with(&broker, &["device", "import", "acme", "-"], file).success();
        let generated = printed.strip_prefix("id,auth-id,password\nx:y,x-y,").unwrap().trim();
        assert_eq!(
            [Device::with("007@acme", "1.50"), Device::with("x-y@acme", generated)].map(|one| one.post(&broker)),
            [202, 404]
        );
        assert_has(&get(&broker, "devices/acme/007").json(), &json!({"via": ["a", "b"], "ext": {"site": "hall"}}));
    }
}

#[test]
fn a_file_with_an_error_adds_nothing() {
    let ((broker, _), good) = (acme(), (0..120).map(|number| format!("d{number},\n")).collect::<String>());
    let import = |header, last, flags: &[&str]| {
        tidemark_with(
            &broker,
            &[&["device", "import", "acme", "-"], flags].concat(),
            &format!("{header}\n{good}{last}"),
        )
    };
    import("id,password", "x,secret ", &[]).fails_with("ends with a space");
    for second in ["id,password\nc,secret\n", "Password,ID\nsecret,c\n", "id,serial-number\nc,123\n"] {
        import("id,ext.site", second, &[]).fails_with("line 122 looks like a second header");
    }
    import("id,pasword", "", &[]).fails_with("\"pasword\" is unknown");
    for (last, words) in
        [("a b,", "line 122"), ("d7,", "also on line 9"), ("new,pump", "another device"), ("pump,", "--skip-existing")]
    {
        import("id,auth-id", last, &[]).fails_with(words);
    }
    assert_eq!(get(&broker, "devices/acme").json()["total"], 1);
    assert_eq!(import("id,auth-id", "pump,", &["--skip-existing", "--json"]).success().lines().count(), 120);
    assert_eq!(cli(&broker, "device list acme --json").success().lines().count(), 121);
    // The ids of a file that is much smaller than the tenant are looked up.
    let small = ["device", "import", "acme", "-", "--json", "--skip-existing"];
    tidemark_with(&broker, &small[..5], "id\nd7\nlast\n").fails_with("1 of the devices, such as d7");
    assert_eq!(tidemark_with(&broker, &small, "id\nd7\nlast\n").success().lines().count(), 1);
}
