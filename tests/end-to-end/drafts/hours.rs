//! `policy hours`.

use quorate_testkit::edit::EditText as _;

use super::{
    DraftFile,
    spellings::{INLINE, SCATTERED, SECTIONS, policy},
};

const OFFICE: &str =
    "policy hours payouts --days mon-fri --from 09:00 --until 17:00 --zone Europe/Berlin";
const REMOVE: &str = "policy hours payouts --remove";

#[test]
fn hours_get_the_rule_of_their_zone_and_only_narrower_ones_tighten() {
    for body in [SECTIONS, INLINE, SCATTERED] {
        let draft = DraftFile::new(&policy(body));
        let original = draft.document();
        let direction = |line: &str| draft.change(line)["comparison"]["change"].clone();

        assert_eq!(direction(OFFICE), "tightening");
        let hours = draft.rule("payouts").hours.expect("hours");
        // The last line of Europe/Berlin in the IANA database.
        assert_eq!(hours.zone_rule(), "CET-1CEST,M3.5.0,M10.5.0/3");
        assert_eq!(hours.to_string(), "Monday to Friday, 09:00 to 17:00, Europe/Berlin time");
        assert_eq!(draft.change(OFFICE)["changed"], false);

        assert_eq!(direction(&format!("{OFFICE} --days-of-month 25-31")), "tightening");
        assert_eq!(direction(OFFICE), "loosening");
        assert_eq!(direction(&OFFICE.edit("Berlin", "London")), "loosening");

        assert_eq!(direction(REMOVE), "loosening");
        assert_eq!(draft.document(), original);
        assert_eq!(draft.change(REMOVE)["changed"], false);
    }
}

#[test]
fn mistyped_hours_leave_the_draft_unchanged() {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.refuses(&OFFICE.edit("Berlin", "Berlni"), 3, "Europe/Berlin");
    draft.refuses(&OFFICE.edit("payouts", "payuots"), 3, "payouts, large");
    draft.refuses(&OFFICE.edit("mon-fri", "mon-fry"), 3, "hours.days");
    draft.refuses(&OFFICE.edit("09:00", "9am"), 3, "hours.from");
    draft.refuses("policy hours payouts --days mon-fri", 2, "--zone");
    draft.refuses(&format!("{OFFICE} --remove"), 2, "--remove");

    let old = DraftFile::new(&policy(SECTIONS).edit("schema = 5", "schema = 3"));
    old.refuses(OFFICE, 8, "quorate policy upgrade");
}
