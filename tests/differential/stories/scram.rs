//! DescribeUserScramCredentials without any credentials.

use harness::requests::text;
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, describe_user_scram_credentials_request::UserName,
};

use crate::peer::Peer;

pub fn run(peer: &mut Peer) {
    let requested: &[(&str, Option<&[&'static str]>)] = &[
        ("of all", None),
        ("of no name", Some(&[])),
        ("of one", Some(&["ann"])),
        ("of one named twice", Some(&["ann", "ben", "ann"])),
        ("of an empty name", Some(&[""])),
    ];
    for (case, users) in requested {
        let users = users.map(|users| users.iter().map(|name| UserName::default().with_name(text(name))).collect());
        let request = DescribeUserScramCredentialsRequest::default().with_users(users);
        peer.ask(&format!("DescribeUserScramCredentials {case}"), &request, 0);
    }
}
