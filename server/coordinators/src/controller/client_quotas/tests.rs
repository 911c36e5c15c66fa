//! Tests the validation of quotas.

use super::*;

fn change(entity: &[(&str, Option<&str>)], ops: &[(&str, Option<f64>)]) -> QuotaChange {
    QuotaChange {
        entity: entity.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))).collect(),
        ops: ops.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect(),
    }
}

#[test]
fn each_bad_quota_says_what_is_wrong_with_it() {
    let user = [("user", Some("u"))];
    let rate = [("producer_byte_rate", Some(1.0))];
    let cases = [
        (change(&[], &rate), "empty client quota entity"),
        (change(&[("group", None)], &rate), "Unhandled client quota entity type: group"),
        (change(&[("user", Some(""))], &rate), "Empty user not supported"),
        (change(&[("user", None), ("user", None)], &rate), "duplicate entity entry user"),
        (change(&[("ip", None), ("client-id", None)], &rate), "combination"),
        (change(&[("ip", Some("not an address"))], &rate), "not a valid IP"),
        (change(&[("ip", None)], &rate), "Invalid configuration key producer_byte_rate"),
        (change(&user, &[("connection_creation_rate", Some(1.0))]), "Invalid configuration key"),
        (change(&user, &[("producer_byte_rate", Some(0.0))]), "greater than 0"),
        (change(&user, &[("producer_byte_rate", Some(1.5))]), "fractional"),
        (change(&user, &[("producer_byte_rate", Some(1e30))]), "too large for a LONG"),
        (change(&user, &[("request_percentage", Some(f64::NAN))]), "finite"),
        (change(&user, &[("request_percentage", Some(f64::INFINITY))]), "finite"),
        (change(&[("ip", None)], &[("connection_creation_rate", Some(3e9))]), "too large for a INT"),
        (change(&user, &[rate[0], rate[0]]), "Duplicate quota key"),
    ];
    for (change, what) in cases {
        let refused = plan(&Image::default(), std::slice::from_ref(&change)).remove(0).unwrap_err().to_string();
        assert!(refused.contains(what), "{change:?}: {refused}");
    }
}

#[test]
fn only_valid_changes_become_records() {
    let mut image = Image::default();
    let all = change(
        &[("client-id", None), ("user", Some("u"))],
        &[("producer_byte_rate", Some(1e6)), ("request_percentage", Some(12.5)), ("consumer_byte_rate", None)],
    );
    let bad = change(&[], &[]);
    let planned = plan(&image, &[all.clone(), bad, all.clone()]);
    assert!(planned[1].is_err() && planned[2].is_err(), "{planned:?}");
    let records = planned[0].clone().unwrap();
    assert_eq!(records.len(), 2);
    records.iter().for_each(|record| image.apply(record));
    let (_, quotas) = image.client_quotas().first_key_value().unwrap();
    assert_eq!(quotas["request_percentage"].get(), 12.5);
    assert_eq!(plan(&image, &[all]), [Ok(Vec::new())]);
    let away = change(
        &[("user", Some("u")), ("client-id", None)],
        &[("producer_byte_rate", None), ("request_percentage", None)],
    );
    for record in plan(&image, &[away]).remove(0).unwrap() {
        image.apply(&record);
    }
    assert_eq!(image, Image::default());
}
