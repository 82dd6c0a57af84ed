//! A repair changes exactly what it names, and hidden parts keep their values.

use std::time::Duration;

use casty::monitor::ImportReport;
use tokio::time::sleep;

use crate::wallet::*;

#[tokio::test]
async fn paths_change_parts_of_fields_and_entries_and_remove_entries() {
    let shop = Shop::start(3).await;
    shop.ann.pay_in(5, 0).await.unwrap();
    let set = r#""set":{"profile.cents":75,"profile.limits[\"a.b\"]":2,"cards[1].holder":"Rob","vault.safe.holder":"Cy","lines[7]":1}"#;
    let repair =
        line(&format!(r#"{set},"remove":["lines[0]"],"if":{{"profile.cents":105,"lines[1]":5,"lines[7]":null}}"#));
    assert_eq!(shop.import(&repair).await.error, None);
    shop.cluster.restart().await;
    let limits = [("a.b".to_owned(), 2.0)].into();
    let profile = Profile { email: "ann@example.org".to_owned(), cents: 75, visits: 0, limits };
    assert_eq!(shop.ann.get_profile().await, Ok(profile));
    assert_eq!(shop.ann.all_cards().await, Ok(vec![card("Ann", 1_111), card("Rob", 2_222), card("Cy", 3_333)]));
    assert_eq!(shop.ann.all_lines().await, Ok(vec![(1, 5), (7, 1)]));
    let repeated = shop.import(&repair).await;
    assert!(repeated.error.is_none() && repeated.written[0].changed.is_empty(), "{repeated:?}");
    let other = repair.replace("Rob", "Robert");
    assert!(shop.refusal(&other).await.starts_with("its condition does not hold: `profile.cents` is 75 now"));

    let remove = line(r#""remove":["profile.limits[\"a.b\"]","lines[0]"],"if":{"profile.limits[\"a.b\"]":2}"#);
    assert_eq!(shop.import(&remove).await.written[0].changed, ["profile".to_owned()].into());
    assert!(shop.ann.get_profile().await.unwrap().limits.is_empty());
}

#[tokio::test]
async fn a_path_that_names_nothing_or_too_much_is_refused() {
    let shop = Shop::start(3).await;
    let before = shop.export().await;
    for (members, cause) in [
        (r#""set":{"profile.cnets":1}"#, "its type has no member `cnets`"),
        (r#""set":{"profile.cents":"1"}"#, "at `cents`: invalid type"),
        (r#""set":{"profile..cents":1}"#, "is no path"),
        (r#""set":{"cards[2].holder":"x"}"#, "has no such part"),
        (r#""set":{"tags[0]":"x"}"#, "has no such part"),
        (r#""set":{"seats.a":1}"#, "JSON would change a part"),
        (r#""set":{"vault.other.holder":"x"}"#, "the entry does not exist"),
        (r#""set":{"lines":{}}"#, "is a map"),
        (r#""set":{"lines.a":1}"#, "the key in `lines.a` is wrong"),
        (r#""set":{"cards":[],"cards[0].holder":"x"}"#, "of this entity too"),
        (r#""set":{"lines[0]":1},"remove":["lines[0]"]"#, "of this entity too"),
        (r#""remove":["number"]"#, "cannot be removed"),
        (r#""remove":["cards[0]"]"#, "set a list as a whole"),
        (r#""remove":["profile.cents"]"#, "missing field `cents`"),
        (r#""set":{"number":1},"if":{"profile.cnets":100}"#, "`profile.cnets` has no value"),
        (r#""set":{"number":1},"if":{"profile.cnets":null}"#, "has no member `cnets`"),
        (r#""set":{"number":1},"if":{"tags.a":null}"#, "has no such part"),
        (r#""set":{"number":1},"if":{"seats[[1,1]]":null}"#, "a step is a name or a number"),
        (r#""remove":["seats[[1,1]]"]"#, "a step is a name or a number"),
        (r#""set":{"cards[\"00\"].holder":"x"}"#, "has no such part"),
        (r#""set":{"profile.limits.day":null}"#, "invalid type"),
        (r#""set":{"vault.new":{"holder":"\u0068idden","pin":"\u0068idden"}}"#, "use `casty put-back`"),
        (r#""set":{"number":1},"if":{"lines[0]":null}"#, "`lines[0]` is 100 now"),
        (r#""set":{"number":1},"if":{"profile.email":"x"}"#, r#"`profile.email` is "hidden" now"#),
    ] {
        let refusal = shop.refusal(&line(members)).await;
        assert!(refusal.contains(cause), "{members}: {refusal}");
    }
    assert_eq!(shop.diff(&before).await, [""; 0]);
}

/// Imports a line while a handler runs, which ends after the import has read the entity.
async fn behind(handler: impl Future, shop: &Shop, members: &str) -> ImportReport {
    let repair = async {
        sleep(Duration::from_millis(1)).await;
        shop.import(&line(members)).await
    };
    tokio::join!(handler, repair).1
}

#[tokio::test]
async fn a_repair_loses_no_write_that_comes_after_its_read() {
    let shop = Shop::start(3).await;
    let pay_in = async || shop.ann.pay_in(1, 50).await.unwrap();
    assert_eq!(behind(pay_in(), &shop, r#""set":{"profile.visits":9}"#).await.error, None);
    let profile = shop.ann.get_profile().await.unwrap();
    assert_eq!([profile.cents, profile.visits as i64], [101, 9]);

    let report = behind(pay_in(), &shop, r#""set":{"profile.cents":75},"if":{"profile.cents":101}"#).await;
    assert!(report.written.is_empty() && report.error.unwrap().cause.contains("is 102 now"));
    assert_eq!(shop.ann.get_profile().await.unwrap().cents, 102);

    let correct = async { shop.ann.correct_line(0, 99, 50).await.unwrap() };
    let report = behind(correct, &shop, r#""remove":["lines[0]"],"if":{"lines[0]":100}"#).await;
    assert!(report.error.unwrap().cause.contains("is 99 now"));
    assert_eq!(behind(pay_in(), &shop, r#""remove":["lines[0]"],"if":{"lines[0]":99}"#).await.error, None);
    assert_eq!(shop.ann.all_lines().await, Ok(vec![(1, 1), (2, 1), (3, 1)]));
}

#[tokio::test]
async fn an_earlier_export_restores_the_visible_rest_of_a_field_together_with_its_map() {
    let shop = Shop::start(3).await;
    let text = shop.export().await;
    assert!(!text.contains("example.org") && !text.contains("1111") && !text.contains("3333"), "{text}");
    shop.ann.pay_in(7_000, 0).await.unwrap();
    assert_eq!(shop.import(&text.replace("Cyd", "Cy")).await.error, None);
    let profile = shop.ann.get_profile().await.unwrap();
    assert_eq!((&*profile.email, profile.cents), ("ann@example.org", 100));
    assert_eq!(shop.ann.all_lines().await, Ok(vec![(0, 100)]));
    assert_eq!(shop.ann.all_cards().await, Ok(vec![card("Ann", 1_111), card("Bob", 2_222), card("Cy", 3_333)]));
}

#[tokio::test]
async fn a_placeholder_is_never_stored_and_no_element_gets_the_hidden_part_of_another_one() {
    let shop = Shop::start(3).await;
    let text = shop.export().await;
    let profile = r#""set":{"profile":{"email":"hidden","cents":75,"visits":0,"limits":{}}}"#;
    let swapped = r#""set":{"cards":[{"holder":"Bob","pin":"hidden"},{"holder":"Ann","pin":"hidden"}]}"#;
    for members in [profile, swapped, r#""set":{"profile.email":"hidden"}"#] {
        assert_eq!(shop.import(&line(members)).await.error, None);
    }
    assert_eq!(shop.ann.get_profile().await.unwrap().email, "ann@example.org");
    assert_eq!(shop.ann.all_cards().await.unwrap()[..2], [card("Bob", 2_222), card("Ann", 1_111)]);

    shop.ann.drop_first_card().await.unwrap();
    for wrong in [
        text.clone(),
        line(r#""set":{"cards":[{"holder":"Bob","pin":"hidden"}]}"#),
        line(r#""set":{"vault.other":{"holder":"Cyd","pin":"hidden"}}"#),
        text.replace(r#""id":"ann""#, r#""id":"new""#),
    ] {
        assert!(shop.refusal(&wrong).await.contains("use `casty put-back`"), "{wrong}");
    }
}

#[tokio::test]
async fn a_cluster_of_level_2_takes_unchanged_hidden_parts_and_refuses_what_it_cannot_do_exactly() {
    let shop = Shop::start(2).await;
    let text = shop.export().await;
    assert_eq!(shop.import(&text).await.error, None);
    shop.ann.pay_in(7_000, 0).await.unwrap();
    for wrong in [text, line(r#""set":{"profile.cents":1}"#), line(r#""remove":["lines[0]"]"#)] {
        assert!(shop.refusal(&wrong).await.contains("upgrade all nodes"), "{wrong}");
    }
    assert_eq!(shop.ann.all_lines().await.unwrap().len(), 2);
}

#[tokio::test]
async fn the_error_of_a_handler_shows_no_hidden_part() {
    let shop = Shop::start(3).await;
    shop.ann.verify_later().await.unwrap();
    let stuck = shop.cluster.try_advance(Duration::from_secs(60)).await.unwrap_err().to_string();
    assert!(stuck.contains(r#"{"holder":"Ann","pin":"hidden"}"#) && !stuck.contains("1111"), "{stuck}");
}
