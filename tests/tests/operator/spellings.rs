//! Encodings of the file, and spellings of values.

use std::time::Duration;

use casty::config::{Settings, SettingsError, Size};
use serde::de::DeserializeOwned;

use super::{Folder, errors};

fn value<T: DeserializeOwned>(text: &str) -> Result<T, SettingsError> {
    let section = Settings::load_from(None, [("CASTY_APP_KEY", text)])?.section("app");
    section.map(|mut section: std::collections::BTreeMap<String, T>| section.remove("key").unwrap())
}

fn file(bytes: impl AsRef<[u8]>) -> Result<Settings, SettingsError> {
    Settings::load_from(Some(&Folder::new().write("casty.toml", bytes)), [("", ""); 0])
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn encodings_and_line_ends_give_the_same_values_and_lines() {
    let text = "# Zürich\n[app]\ncity = 'Zürich'\n";
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let (little, big) = (utf16(&windows, u16::to_le_bytes), utf16(&windows, u16::to_be_bytes));
    for bytes in [text.into(), text.replace('\n', "\r").into(), windows.into(), little, big] {
        let settings = file(&bytes).unwrap();
        settings.section::<serde_json::Value>("app").unwrap();
        let [city] = &settings.values(&["app"])[..] else { panic!("{settings:?}") };
        assert_eq!((&*city.key, city.value.as_deref()), ("app.city", Some("\"Zürich\"")));
        assert!(city.source.ends_with("casty.toml:3"), "{city:?}");
    }
}

#[test]
fn a_file_that_cannot_be_read_gets_an_error_with_the_cause() {
    for (bytes, cause) in [
        (utf16("zone = 'a'", u16::to_le_bytes), "UTF-16"),
        (b"\nzone = 'Z\xfcrich'".to_vec(), "line 2 is not UTF-8"),
        ("zone = “a”".into(), "typographic quotes"),
        ("zone\u{a0}= 'a'".into(), "no-break space"),
        (r#"data_dir = "C:\data""#.into(), "single quotes"),
        ("zone = 'a'\nzone = 'b'".into(), "casty.toml:2: cannot parse TOML: duplicate key"),
        (vec![b'#'; 2 << 20], "more than 1048576 bytes"),
        (format!("a = {}", "[".repeat(100_000)).into(), "casty.toml:1: cannot parse TOML"),
    ] {
        let refused = errors(file(bytes));
        assert!(refused.len() == 1 && refused[0].contains(cause), "{cause}: {refused:?}");
    }
    assert!(file("").unwrap().warnings()[0].ends_with("casty.toml` has no settings"));
    let refused = errors(file("remove_after = 10s\nwindow = 8\nzone = a"));
    assert!(
        refused.len() == 2 && refused[1].starts_with("casty.toml:3: ") && refused[1].contains("quoted"),
        "{refused:?}"
    );
}

#[test]
fn durations_are_read_in_their_usual_spellings() {
    for text in
        ["90s", " 90 s ", "90S", "90 Seconds", "1.5m", "1m30s", "1 min 30 sec", "90_000ms", "90000 milliseconds"]
    {
        assert_eq!(value::<Duration>(text), Ok(Duration::from_secs(90)), "{text}");
    }
    assert_eq!(value::<Duration>("0"), Ok(Duration::ZERO));
    for (text, advice) in [
        ("90", "add a unit, such as `90s`"),
        ("10M", "minutes or months"),
        ("1 30s", "a number and a unit"),
        ("1,5s", "a number and a unit"),
        ("00:01:30", "a number and a unit"),
        ("-1s", "a number and a unit"),
        (" ", "a number and a unit"),
        ("18446744073709551615s 1000ms", "too long"),
    ] {
        let refused = errors(value::<Duration>(text));
        assert!(refused[0].contains(advice), "{text}: {refused:?}");
    }
}

#[test]
fn sizes_numbers_and_switches_are_read_in_their_usual_spellings() {
    for text in ["4096", "4_096", "4KiB", "4 kib", "4Ki", "4.096kB", "4096 bytes"] {
        assert_eq!(value::<Size>(text), Ok(Size(4_096)), "{text}");
    }
    for text in ["4.096", "4,096", "-1", "99999999 EiB", "KiB"] {
        assert!(value::<Size>(text).is_err(), "{text}");
    }
    for text in ["1000", "+1_000", " 1000 ", "0x3e8"] {
        assert_eq!(value::<u32>(text), Ok(1_000), "{text}");
    }
    for text in ["1.000", "1,000"] {
        assert!(value::<u32>(text).is_err(), "{text}");
    }
    assert_eq!(value::<Vec<bool>>("TRUE, yes, on, 1, False, no, off, 0"), Ok([[true; 4], [false; 4]].concat()));
    assert_eq!(value::<Vec<String>>(r#"["a,b", "c"]"#).unwrap(), ["a,b", "c"]);
    assert!(value::<(u8, u8)>("1,2,3").is_err());
}
