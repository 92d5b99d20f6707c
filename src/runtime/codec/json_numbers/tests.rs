//! This workspace is built without `arbitrary_precision`, so `Digits` stands in for a number with it. `tests/service` has real builds.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;
use crate::base::hash::fmix64;
use crate::runtime::codec::outline::{KeyedRequest, hash_request};
use crate::runtime::codec::unknown_fields::{Format, Saved, UnknownFields, Written};
use crate::runtime::codec::{dynamic, values};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "$serde_json::private::Number")]
struct Digits {
    #[serde(rename = "$serde_json::private::Number", deserialize_with = "numeric")]
    text: String,
}

fn numeric<'de, D: serde::Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    let text = String::deserialize(input)?;
    text.parse::<f64>().map_err(serde::de::Error::custom)?;
    Ok(text)
}

fn digits(text: &str) -> Digits {
    Digits { text: text.into() }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Paid { cents: T },
}

fn paid(text: &str) -> Vec<u8> {
    values::write(&Tagged::Paid { cents: digits(text) }).unwrap()
}

#[test]
fn every_plain_number_is_converted_to_the_bytes_of_a_build_without_the_feature() {
    let edges = (0..64).flat_map(|shift| [1 << shift, (1 << shift) - 1]);
    for bits in edges.chain((0..5_000).map(fmix64)) {
        // Many of these lie halfway between two shortest decimals.
        let quarters = (bits >> 12) as f64 / 4.0;
        let numbers = [json!(bits), json!(!bits.cast_signed()), json!(f64::from_bits(bits)), json!(quarters)];
        for number in numbers.iter().filter(|number| number.is_number()) {
            let private = values::write(&digits(&number.to_string())).unwrap();
            assert!(json_forms::differ_only_in_form(&private, &values::write(number).unwrap()), "{number}");
        }
    }
}

#[test]
fn each_type_gets_the_form_that_it_understands() {
    for text in ["1250", "-0", "19.90", "1e+2", "0.000"] {
        let cents: Value = text.parse().unwrap();
        assert_eq!(values::read(&paid(text)), Ok(Tagged::Paid { cents: digits(text) }));
        assert_eq!(dynamic::read(&paid(text)), Ok(Tagged::Paid { cents: cents.as_f64() }));
        assert_eq!(values::read(&paid(text)), Ok(Tagged::Paid { cents }));
    }
}

#[test]
fn a_number_is_never_rounded() {
    for text in ["18446744073709551616", "-9223372036854775809", "0.10000000000000001", "1e+400", "1e-400"] {
        assert_eq!(values::read::<Value>(&paid(text)), Err(TOO_PRECISE.into()));
        assert_eq!(values::read(&paid(text)), Ok(Tagged::Paid { cents: digits(text) }));
    }
}

#[test]
fn objects_and_bytes_that_look_like_numbers_come_back_unchanged() {
    let objects = json!([{json_forms::NUMBER: "7"}, {json_forms::NUMBER: "1e400"}]);
    let value = (objects, bytes::Bytes::from(paid("7")));
    assert_eq!(values::read(&values::write(&value).unwrap()), Ok(value));
}

#[test]
fn an_object_without_digits_that_an_earlier_release_has_stored_is_read() {
    for text in ["abc", "", "NaN"] {
        let object = json!({json_forms::NUMBER: text});
        assert_eq!(values::read(&rmp_serde::to_vec(&object).unwrap()), Ok(object));
    }
}

#[test]
fn a_converted_number_is_not_an_unknown_field() {
    let read = values::write(&Tagged::Paid { cents: 7 }).unwrap();
    let saved = Saved::new(Format::MessagePack, &paid("7").into());
    let reread = |_: &[u8]| Ok(read.clone().into());
    let written = Written { value: &read.clone().into(), with_skipped: &|| None };
    assert!(UnknownFields::find(&saved, written, &reread).is_none());
}

#[test]
fn a_key_matches_in_either_form_and_only_with_the_same_number() {
    fn request<T: Serialize + DeserializeOwned>(cents: T) -> KeyedRequest {
        let body = values::write(&Tagged::Paid { cents }).unwrap().into();
        KeyedRequest { name: "pay", body, hash: hash_request::<Tagged<T>> }
    }
    let both = |text: &str| [request(digits(text)), request(text.parse::<Value>().unwrap())];
    let texts = ["1250", "-1250", "0.5", "19.90", "19.900000001"];
    for first in texts {
        for recorded in both(first).map(|request| request.record().with_reply("7".into())) {
            for second in texts {
                let repeats = both(second).map(|request| request.reply_from(&recorded).is_some());
                assert_eq!(repeats, [first == second; 2], "{second} after {first}");
            }
        }
    }
}
