//! Reads files as people save them.

use proptest::prelude::*;

use super::*;

type Options<'a> = &'a [(&'a str, &'a str)];

/// Returns each row as `line key time value`, or as its error, and the error that ended the file.
fn read(bytes: &[u8], given: Options<'_>, piece_bytes: usize) -> (Vec<String>, Option<String>) {
    let mut options = CsvOptions::new(|name| format!("--{name}"));
    given.iter().for_each(|(name, value)| options.set(name, value).unwrap());
    let (mut input, mut rows) = (CsvInput::new(options, 10_000), Vec::new());
    for piece in bytes.chunks(piece_bytes).map(Some).chain([None]) {
        match piece {
            Some(piece) => input.push(piece),
            None => input.finish(),
        }
        loop {
            rows.push(match input.next_row() {
                Ok(None) => break,
                Err(error) => return (rows, Some(error.0)),
                Ok(Some((line, Err(cause)))) => format!("{line} {cause}"),
                Ok(Some((line, Ok(row)))) => {
                    serde_json::from_slice::<&serde_json::value::RawValue>(&row.value).unwrap();
                    let parts = [Some(line.to_string()), row.key, row.timestamp_ms.map(|ms| ms.to_string())];
                    parts
                        .into_iter()
                        .flatten()
                        .chain([String::from_utf8(row.value).unwrap()])
                        .collect::<Vec<_>>()
                        .join(" ")
                }
            });
        }
    }
    (rows, None)
}

#[track_caller]
fn rows(text: impl AsRef<[u8]>, options: Options<'_>) -> Vec<String> {
    let (rows, error) = read(text.as_ref(), options, usize::MAX);
    assert_eq!(error, None, "{}", String::from_utf8_lossy(text.as_ref()));
    rows
}

#[track_caller]
fn values(text: impl AsRef<[u8]>, options: Options<'_>) -> Vec<String> {
    rows(text, options).iter().map(|row| row[row.find('{').expect(row)..].to_owned()).collect()
}

#[test]
fn every_way_to_save_a_table_gives_the_same_records() {
    for text in [
        "id,t,note\n007,21.5,ok\n120,-3,\n",
        "\u{feff}id,t,note\r\n007,21.5,ok\r\n\r\n120,-3,",
        "id,t,note\r007,21.5,ok\r120,-3\r",
        "id;t;note\n007;21,5;ok\n;;\n120;-3;\n;;\n",
        "sep=;\nid;t;note\n007;21,5;ok\n120;-3;\n",
        "id\tt\tnote\n007\t21,5\tok\n120\t-3\t\n",
        "id|t|note|\n007|21.5|ok|\n120|-3||\n",
        "\"id\",\"t\",\"note\"\n\"007\",\"21,5\",\"ok\"\n\"120\",\"-3\",\"\"\n",
        "id, t, note\n007, +021.5, ok\n120, -3, \n",
        "Oven 7, hall 2\nid;t;note\n007;21,5;ok\n120;-3;\n",
        "Oven log;;\nSerial;4711;\n;;\nid;t;note\n007;21,5;ok\n120;-3;\n",
        "Site,North,East\n\nid,t,note\n007,21.5,ok\n120,-3,\n",
        "# written by a logger\nid,t,note\n007,21.5,ok\n\u{feff}id,t,note\n120,-3,\n\u{1a}",
        ",,,\n,id,t,note\n,007,21.5,ok\n,120,-3,\n",
    ] {
        assert_eq!(
            values(text, &[]),
            [r#"{"id":"007","t":21.5,"note":"ok"}"#, r#"{"id":"120","t":-3,"note":null}"#],
            "{text:?}"
        );
    }
}

#[test]
fn rows_keep_their_line_numbers_and_their_quoted_text() {
    let text = "name,n\r\n\"a, \"\"b\"\"\r\nc\",1\r\n\r\n d ,2\r\n";
    assert_eq!(rows(text, &[("key_column", "NAME")])[1], r#"5 d {"name":" d ","n":2}"#);
    assert_eq!(rows(text, &[])[0], r#"2 {"name":"a, \"b\"\r\nc","n":1}"#);
}

#[test]
fn ids_stay_text_and_numbers_keep_their_digits() {
    let text = "a;b;c;d;e;f;a\n1.234,50;+4930123;89490200001234567890;10.100.200.250;TRUE;12E4;,5e-3\n7;1;2;10.100.200.251;false;3;ERR\n";
    assert_eq!(
        values(text, &[]),
        [
            r#"{"a":1234.50,"b":"+4930123","c":"89490200001234567890","d":"10.100.200.250","e":true,"f":"12E4","a_7":0.5e-3}"#,
            r#"{"a":7,"b":"1","c":"2","d":"10.100.200.251","e":false,"f":"3","a_7":"ERR"}"#
        ]
    );
    let late = values("id;t\n1;2\n007;2,5\n8;1,234\n", &[("sample_rows", "1")]);
    assert_eq!(late[1..], [r#"{"id":"007","t":2.5}"#, r#"{"id":8,"t":"1,234"}"#]);
    assert_eq!(values("a,b\nx,y\n", &[]), [r#"{"a":"x","b":"y"}"#]);
    assert_eq!(values("t\n21.5\n", &[]), [r#"{"t":21.5}"#]);
    assert!(values("a,b\n", &[]).is_empty() && values("", &[("key_column", "a")]).is_empty());
}

#[test]
fn an_unclear_file_names_the_option_that_settles_it() {
    let time = ("time_column", "at");
    let cases: [(&[u8], Options<'_>, Options<'_>, &str); 10] = [
        (b"a;b, c\n1;2,5\n3;4,5\n", &[], &[("separator", ";")], r#"{"a":1,"b, c":2.5}"#),
        (b"a b\n1 2\n", &[], &[("separator", "space")], r#"{"a":1,"b":2}"#),
        (b"a;b\n1;1,013\n", &[], &[("decimal", "comma")], r#"{"a":1,"b":1.013}"#),
        (b"a;b\n1.2;2,5\n", &[], &[("decimal", ",")], r#"{"a":"1.2","b":2.5}"#),
        (b"x,1\ny,2\n", &[], &[("columns", "a,b")], r#"{"a":"x","b":1}"#),
        (b"a,2025\nx,1\ny,2\n", &[], &[("header_line", "1")], r#"{"a":"x","2025":1}"#),
        (b"a,b\ns,K\n1,2\n3,4\n", &[], &[("data_line", "3")], r#"{"a":1,"b":2}"#),
        (b"\xb0C,b\n1,\x80\n", &[], &[("charset", "windows-1252")], r#"{"°C":1,"b":"€"}"#),
        (b"at,b\n01/02/2026 10:00,1\n", &[time], &[("time_format", "%d/%m/%Y %H:%M")], "1769940000000"),
        (b"at,b\n1,1\n", &[("key_column", "x")], &[("key_column", "b")], "2 1 {"),
    ];
    for (text, given, settling, expected) in cases {
        let (written, error) = read(text, given, usize::MAX);
        let error = error.unwrap_or_else(|| panic!("{written:?}"));
        assert!(written.is_empty() && error.contains(&format!("--{}", settling[0].0)), "{error}");
        let settled = rows(text, &[given, settling].concat());
        assert!(settled[0].contains(expected), "{settled:?}");
    }
}

#[test]
fn times_are_read_in_their_usual_spellings() {
    for (cells, zone) in [
        ("2026-11-23T10:00:00Z;", "+05:00"),
        ("2026-11-23;10:00:00", "UTC"),
        ("23.11.2026;11:00", "+01:00"),
        ("11/23/2026;10:00:00 AM", "UTC"),
        ("23/11/2026;10:00:00.000", "UTC"),
        ("1795428000;", "UTC"),
        ("1795428000.000;", "UTC"),
        ("1795428000000;", "UTC"),
        ("2026-11-23;10:00:00 UTC", "+05:00"),
        ("23 Nov 2026;05:00:00", "GMT-05:00"),
        ("22/11/2026;24:00:00", "-10:00"),
        ("46349,458333333;", "+01:00"),
    ] {
        let columns = if cells.ends_with(';') { "day" } else { "day,clock" };
        let row = rows(format!("day;clock;n\n{cells};1\n"), &[("time_column", columns), ("time_zone", zone)]);
        assert!(row[0].starts_with("2 1795428000000 "), "{cells}: {row:?}");
    }
    for number in ["45000", "202612241000", "20261224100000"] {
        assert!(read(format!("at,n\n{number},1\n").as_bytes(), &[("time_column", "at")], 9).1.is_some(), "{number}");
    }
}

#[test]
fn times_in_a_change_of_the_clocks_are_mentioned() {
    let mut options = CsvOptions::new(str::to_owned);
    options.set("time_column", "at").unwrap();
    options.time_zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").ok();
    let mut input = CsvInput::new(options, 100);
    input.push(b"at\n2026-10-25T02:30\n2026-10-25T02:00\n2026-10-25T03:00\n");
    input.finish();
    let times = [(); 3].map(|()| input.next_row().unwrap().unwrap().1.unwrap().timestamp_ms.unwrap());
    assert_eq!(times.map(|ms| (ms - times[0]) / 60_000), [0, 30, 90]);
    assert!(input.notes()[0].ends_with("guessed: 2, the first is 2026-10-25T02:30:00"), "{:?}", input.notes());
}

fn notes(text: &str) -> String {
    let mut input = CsvInput::new(CsvOptions::new(str::to_owned), 100);
    input.push(text.as_bytes());
    input.finish();
    while input.next_row().unwrap().is_some() {}
    input.notes().join("\n")
}

#[test]
fn hourly_rows_get_both_hours_of_the_night_in_which_the_clocks_go_back() {
    let cases: [(&[u8], &[i64]); 4] = [
        (&[1, 2, 2, 3], &[0, 1, 2, 3]),
        (&[3, 2, 2, 1], &[3, 2, 1, 0]),
        (&[2, 2], &[1, 1]),
        (&[1, 1, 2, 2, 2, 2], &[0, 0, 1, 1, 2, 2]),
    ];
    for (clock, expected) in cases {
        let mut options = CsvOptions::new(str::to_owned);
        options.time_zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").ok();
        let mut times = times::Times::find("at", &[], &options).unwrap();
        let hours = clock
            .iter()
            .map(|hour| (times.read(&format!("2026-10-25 0{hour}:00"), None).unwrap() - 1_792_882_800_000) / 3_600_000);
        assert_eq!(hours.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn the_header_or_an_option_names_the_zone_and_the_unit() {
    let name = "Date Time, GMT-04:00";
    assert!(
        rows(format!("\"{name}\",t\n11/23/2026 06:00:00 AM,1\n"), &[("time_column", name)])[0]
            .starts_with("2 1795428000000 ")
    );
    assert!(rows("at,t\n45000,1\n", &[("time_column", "at"), ("time_format", "s")])[0].starts_with("2 45000000 "));
}

#[test]
fn a_later_header_applies_to_the_rows_below_it() {
    for count in [9, 150] {
        for (later, expected) in [
            ("id,h,t\nb,50,21\n", r#"{"id":"b","t":21,"h":50}"#),
            ("H, ID\n50,b\n", r#"{"id":"b","t":null,"h":50}"#),
            ("id,p,t,h\nb,1.5,21,50\n", r#"{"id":"b","t":21,"h":50,"p":1.5}"#),
            ("id,f,rh\nb,70,50\n", r#"{"id":"b","t":null,"h":null,"f":70,"rh":50}"#),
        ] {
            let text = format!("Logger 7\nid,t,h\n{}Logger 7\n{later}", "a,20,40\n".repeat(count));
            assert_eq!(values(&text, &[])[count - 1..], [r#"{"id":"a","t":20,"h":40}"#, expected], "{later}");
            assert!(notes(&text).contains("later headers"), "{later}");
            assert_eq!(values(&text, &[("data_line", &(count + 5).to_string())]), [expected]);
        }
    }
}

#[test]
fn data_is_not_taken_for_a_later_header_or_for_totals() {
    for text in [
        "device,status,error,code\npump,ok,no,1\npump,ok,no,1\npump,error,timeout,unknown\nfan,ok,no,2\n",
        "name,value\na,1\nb,2\nname,pump\nc,3\nd,4\ne,5\n",
        "name,age\nAnna,30\nBob,31\nMax,32\n",
        "station,price\nA,1.7\nTotal,1.75\nB,\nC,\n",
        "stat,v\nmin,1\nmax,5\naverage,3\n",
        "meter,at,v\na,2026-12-28 11:00,1\ntotal,2026-12-28 11:00,3\n",
    ] {
        assert_eq!(values(text, &[("header_line", "1")]).len(), text.lines().count() - 1, "{text}");
    }
    assert_eq!(values("from,to\na,b\nto,from\n", &[("later_headers", "data")]).len(), 2);
    assert_eq!(values("id,t\na,1\nSubtotal,1\nb,2\nMin,1\nTotal,3\nStd Dev,1\nMade by a logger\n", &[]).len(), 2);
    assert!(notes(&format!("id,t,h\n{}dev,hum,temp\n", "a,1,2\n".repeat(9))).contains("may be headers"));
    assert!(values("id,name,city\na,x,p\nid,town,name\nb,q,y\n", &[])[1].contains(r#""name":"y""#));
    let zones = rows(
        "at GMT-4,t\n2026-11-23 06:00,1\nat GMT-5,t\n2026-11-23 05:00,1\n",
        &[("time_column", "at GMT-4"), ("header_line", "1")],
    );
    assert!(zones[1].starts_with("4 1795428000000 "), "{zones:?}");
}

#[test]
fn totals_markers_and_cut_rows_are_not_taken_for_readings() {
    let text = "id,t\na,1.5\nb,NAN\nc,-9999.0\nTotal,1.5\nAverage:,1.5\n";
    assert_eq!(values(text, &[("missing", "-9999")])[1..], [r#"{"id":"b","t":null}"#, r#"{"id":"c","t":null}"#]);
    assert!(
        notes(text).contains("totals were skipped: 2, the first on line 5") && notes(text).contains("became null: 1")
    );
    assert_eq!(values(text, &[("totals", "keep")]).len(), 5);
    assert_eq!(values("id\npump-1\npump-2\nTotal\n", &[("text_columns", "*")]).len(), 2);
    assert_eq!(values("phase,w\nL1,1\ntotal,1\nL1,2\ntotal,2\n", &[]).len(), 4);
    assert_eq!(values("country,n\nNA,1\n", &[]), [r#"{"country":"NA","n":1}"#]);
    let cut = |end| format!("id,t,h\n{}{end}", "a,21.5,40.5\n".repeat(5));
    assert!(rows(cut("b,2"), &[])[5].starts_with("7 the row is cut"));
    assert!(notes(&cut("b,2\n")).contains("fewer cells") && notes(&cut("b,21.5,4")).contains("line 7 may be cut"));
    assert_eq!(notes(&cut("b,21.5,40.5")), "");
}

#[test]
fn data_is_not_taken_for_a_title_or_a_header() {
    for text in [
        "name,state\npump,on\nfan,off\nvalve,open,manual\ndoor,shut,auto\nlamp,on,auto\ngate,shut,auto\n",
        "c0\nv0\na;b\n",
        &format!("id,t\na,1\nid,t,h\n{}", "b,1,2\n".repeat(9)),
        &format!("1,1\n2,1\n\nid,t,h\n{}", "3,1,2\n".repeat(9)),
        "id,t\na,ERR\n\nb,ERR\nc,3\nd,4\n",
        "Logger 7, hall B\n\nname,city\na,b\nc,d\n",
        "a,NaN\nb,2\nc,3\n",
    ] {
        let (written, error) = read(text.as_bytes(), &[], usize::MAX);
        assert!(written.is_empty() && error.is_some_and(|error| error.contains("--header_line")), "{text:?}");
    }
    assert_eq!(values("Pumps\nname,state\npump,on\nfan,off\n", &[]).len(), 2);
}

#[test]
fn a_stray_quote_fails_its_row_instead_of_joining_it_with_the_next() {
    let all = rows("id,note,t\n1,\"ok\" ,20\n2,\"cut off\n3,\"ok\",22\n4,\"Big\" pump,23\n5,12\" disk,24\n", &[]);
    assert!(all[1].contains("lines 3 to 4 are not written") && all[2].contains("closing quote on line 5"), "{all:?}");
    assert!(all[0].ends_with(r#""t":20}"#) && all[3].contains(r#""12\" disk""#), "{all:?}");
}

#[test]
fn a_bad_row_is_named_and_an_open_quote_ends_the_file() {
    let text = format!("at,n\n{}2026-11-23,1,2\nnoon,1\n2026-11-23,\"1\n2026-11-23,1\n", "2026-11-23,1\n".repeat(100));
    let (rows, error) = read(text.as_bytes(), &[("time_column", "at")], 7);
    assert!(
        rows[100].contains("line 102 has 3 cells") && rows[101].starts_with("103 \"noon\" is not a time"),
        "{rows:?}"
    );
    assert_eq!(error.unwrap(), "a quote in the row on line 104 is never closed");
}

proptest! {
    #[test]
    fn the_size_of_the_pieces_changes_nothing(
        text in "(\u{feff})?(a[,;]b\n)?([ab017.,;\"é +e-]{0,7}(\n|\r\n|\r)){0,12}",
        piece_bytes in 1..9_usize,
    ) {
        let options = [("sample_rows", "4")];
        prop_assert_eq!(read(text.as_bytes(), &options, piece_bytes), read(text.as_bytes(), &options, usize::MAX));
    }
}
