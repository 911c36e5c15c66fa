//! Files as people, Windows and Java's own tools save them. Each result was compared with `java.util.Properties`.

use proptest::prelude::*;

use super::*;

fn pairs(bytes: &[u8]) -> Vec<(String, String)> {
    parse(bytes).unwrap().into_iter().map(|property| (property.key, property.value)).collect()
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

#[test]
fn the_usual_file_is_read_with_its_lines() {
    let text =
        "# a comment\n! another\n\nnode.id=1\nlisteners = PLAINTEXT://:9092 \n  log.dirs: /a,/b\nempty=\nbare\na b c";
    let read: Vec<_> = parse(text.as_bytes()).unwrap().into_iter().map(|p| (p.line, p.key, p.value)).collect();
    let expected = [
        (4, "node.id", "1"),
        (5, "listeners", "PLAINTEXT://:9092"),
        (6, "log.dirs", "/a,/b"),
        (7, "empty", ""),
        (8, "bare", ""),
        (9, "a", "b c"),
    ];
    assert_eq!(read, expected.map(|(line, key, value)| (line, key.to_owned(), value.to_owned())));
}

#[test]
fn a_byte_order_mark_is_no_part_of_the_first_key() {
    assert_eq!(pairs(b"\xef\xbb\xbfnode.id=7\n"), [pair("node.id", "7")]);
    assert_eq!(pairs(b"\xef\xbb\xbf# comment\n\xef\xbb\xbfnode.id=7"), [pair("node.id", "7")], "two files joined");
}

#[test]
fn a_latin_1_comment_does_not_change_the_other_lines() {
    let file = b"\xef\xbb\xbfnode.id=7\r# \xe4\rbroker.rack=K\xc3\xb6ln";
    assert_eq!(pairs(file), [pair("node.id", "7"), pair("broker.rack", "Köln")]);
}

#[test]
fn utf_8_is_read_as_such_utf_16_by_its_mark_and_the_rest_as_latin_1() {
    assert_eq!(pairs("broker.rack=Köln".as_bytes()), [pair("broker.rack", "Köln")]);
    assert_eq!(pairs(b"# K\xf6ln\nbroker.rack=K\xf6ln"), [pair("broker.rack", "Köln")]);
    let units = || "broker.rack=Köln 😀\r\n".encode_utf16();
    let little: Vec<u8> = [0xff, 0xfe].into_iter().chain(units().flat_map(u16::to_le_bytes)).collect();
    let big: Vec<u8> = [0xfe, 0xff].into_iter().chain(units().flat_map(u16::to_be_bytes)).collect();
    assert_eq!(pairs(&little), [pair("broker.rack", "Köln 😀")]);
    assert_eq!(pairs(&big), [pair("broker.rack", "Köln 😀")]);
    assert_eq!(parse(&little[2..]).unwrap_err(), ParseError { line: 1, cause: Cause::Zero });
}

#[test]
fn all_line_endings_are_accepted() {
    for text in ["a=1\nb=2\n", "a=1\r\nb=2\r\n", "a=1\rb=2\r", "a=1\n\rb=2"] {
        assert_eq!(pairs(text.as_bytes()), [pair("a", "1"), pair("b", "2")], "{text:?}");
    }
    assert_eq!(pairs(b"a=1,\\\r\n   2\r\nb=3"), [pair("a", "1,2"), pair("b", "3")]);
    assert_eq!(parse(b"a=1\r\n\r\nb=2").unwrap()[1].line, 3);
}

#[test]
fn an_unescaped_trailing_backslash_continues_a_line() {
    assert_eq!(pairs(b"log.dirs=/a,\\\n    /b\nnext=1"), [pair("log.dirs", "/a,/b"), pair("next", "1")]);
    assert_eq!(pairs(b"path=c:\\\\\nnext=1"), [pair("path", "c:\\"), pair("next", "1")]);
    assert_eq!(pairs(b"last=1\\"), [pair("last", "1")]);
    assert_eq!(pairs(b"a=1\\\n# no comment here"), [pair("a", "1# no comment here")]);
    assert_eq!(pairs(b"# no continuation \\\na=1"), [pair("a", "1")]);
    assert_eq!(pairs(b"\\\n# a comment after nothing\na=1"), [pair("a", "1")]);
}

#[test]
fn escapes_are_undone() {
    assert_eq!(pairs(br"a\ b\=c = x\tx\u00e4\ud83d\ude00\q"), [pair("a b=c", "x\txä😀q")]);
    assert_eq!(pairs(br"a\:b:c:d"), [pair("a:b", "c:d")]);
}

#[test]
fn an_escape_that_names_no_character_is_refused_with_its_line() {
    for text in [r"a=\u12", r"a=\ud83d", r"a=\ud83dx", r"a=\udc00", r"a=\uzzzz", r"a=\u+123", r"log.dirs=C:\users\x"] {
        let refused = parse(format!("ok=1\n{text}").as_bytes()).expect_err(text);
        assert_eq!(refused.line, 2, "{text}");
    }
    let message = parse(br"a=C:\users").unwrap_err().to_string();
    assert_eq!(message, r"line 1: \us is not the code of a character; write a literal backslash as \\");
}

proptest! {
    #[test]
    fn any_bytes_are_settings_in_order_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(read) = parse(&bytes) {
            prop_assert!(read.is_sorted_by(|one, next| one.line < next.line));
        }
    }
}
