//! Parses the arguments of `#[flow]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, FnArg, ImplItemFn, LitInt, LitStr, Meta, parse_quote_spanned};

use super::{Form, is_handle};
use crate::attr;
use crate::errors::Errors;

/// The most runs that the flows of one entity have open together. One record may have to change them all.
pub(crate) const AT_ONCE_MAX: u16 = 1_000;

/// The units of a time, in milliseconds.
const UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", DAY)];
const DAY: u64 = 86_400_000;

/// How long an ended run is kept at least and at most. A caller has to find its outcome also after a failover.
const KEEP_MIN: u64 = 60_000;
const KEEP_MAX: u64 = 30 * DAY;

/// The arguments of `#[flow]` that no message has. Times are in milliseconds.
pub(crate) struct Rules {
    pub(crate) at_once: u16,
    /// The time between the beginnings of two runs.
    pub(crate) interval: Option<u64>,
    pub(crate) runs_per_day: Option<u64>,
    pub(crate) deadline: Option<u64>,
    pub(crate) keep: u64,
    pub(crate) keeps_input: bool,
}

impl Rules {
    /// Replaces the `#[flow]` of a method by a `#[message]` with the other arguments. Returns `None` if the method has no `#[flow]`.
    pub(crate) fn take(method: &mut ImplItemFn, errors: &mut Errors) -> Option<Self> {
        let flow = attr::take(&mut method.attrs, attr::FLOW).or_else(|| take_mistaken(method, errors))?;
        for name in ["message", "handler"] {
            if let Some(other) = attr::take(&mut method.attrs, name) {
                let message = "`#[flow]` makes the message of its method: remove this attribute, and give its arguments to `#[flow(…)]`";
                errors.add(other, message);
            }
        }
        let args = errors.take(arguments(&flow)).unwrap_or_default();
        let at = flow.pound_token.span;
        method.attrs.push(parse_quote_spanned!(at=> #[message(#args)]));
        let mut value = |name| attr::take_value_of_method(&mut method.attrs, name);
        let at_once = value("at_once").and_then(|value| errors.take(at_once(value)));
        let runs_per_day = value("rate").and_then(|value| errors.take(runs_per_day(value)));
        let interval = runs_per_day.map(|runs| DAY.div_ceil(runs));
        let deadline = value("deadline").and_then(|value| errors.take(time(value)));
        let keep = value("keep").and_then(|value| errors.take(keep(value)));
        let keeps_input = attr::take_flag_of_method(&mut method.attrs, "keep_input").is_some();
        Some(Self {
            at_once: at_once.unwrap_or(1),
            interval,
            runs_per_day,
            deadline,
            keep: keep.unwrap_or(DAY),
            keeps_input,
        })
    }
}

/// Takes the attribute of a handler from a method that can only be a `#[flow]`. Its users then still find a flow.
fn take_mistaken(method: &mut ImplItemFn, errors: &mut Errors) -> Option<Attribute> {
    if !matches!(method.sig.inputs.first()?, FnArg::Typed(first) if is_handle(&first.ty, Form::Run)) {
        return None;
    }
    let mistaken = attr::take(&mut method.attrs, "message").or_else(|| attr::take(&mut method.attrs, "handler"))?;
    errors.add(&mistaken, "a method that takes a `Run` is a flow: write `#[flow]` instead of this attribute");
    let mut attrs = vec![mistaken];
    attr::take_flag_of_method(&mut attrs, attr::FLOW);
    attrs.pop()
}

/// Returns the arguments of the attribute, unless it has an unknown one.
fn arguments(flow: &Attribute) -> syn::Result<TokenStream> {
    const KNOWN: [&str; 12] = [
        "then",
        "at_once",
        "rate",
        "deadline",
        "keep",
        "keep_input",
        "name",
        "version",
        "derive",
        "self_describing",
        "undo_on_err",
        "retry_on_err",
    ];
    let allowed = "`then = Self::ended`, `at_once = 4`, `rate = \"10/s\"`, `deadline = \"12h\"`, `keep = \"7d\"`, `keep_input`, and the `name`, `version`, \
                   `derive(…)` and `self_describing` of its message";
    let args = match &flow.meta {
        Meta::Path(_) => return Ok(TokenStream::new()),
        Meta::List(list) => list.tokens.clone(),
        Meta::NameValue(_) => {
            return Err(syn::Error::new_spanned(flow, format!("write `#[flow]`, or `#[flow(…)]` with {allowed}")));
        }
    };
    let tokens: Vec<_> = args.clone().into_iter().collect();
    for arg in tokens.split(attr::is_comma) {
        let Some(name) = arg.first() else { continue };
        let position = KNOWN.iter().position(|known| name.to_string() == *known);
        // The first five need a value.
        if position.is_none_or(|position| position < 5 && (arg.len() < 3 || arg[1].to_string() != "=")) {
            return Err(syn::Error::new_spanned(
                quote!(#(#arg)*),
                format!("`#[flow]` does not take this argument; it takes {allowed}"),
            ));
        }
    }
    Ok(args)
}

fn at_once(value: TokenStream) -> syn::Result<u16> {
    let number = syn::parse2::<LitInt>(value.clone()).and_then(|number| number.base10_parse()).ok();
    let message = format!("`at_once` is a number from 1 to {AT_ONCE_MAX}, such as `at_once = 4`");
    number.filter(|number| (1..=AT_ONCE_MAX).contains(number)).ok_or_else(|| syn::Error::new_spanned(value, message))
}

/// Converts a rate to runs per day, which is exact for each unit.
fn runs_per_day(value: TokenStream) -> syn::Result<u64> {
    let text = syn::parse2::<LitStr>(value.clone()).map(|text| text.value()).unwrap_or_default();
    let rate = text.split_once('/').and_then(|(runs, per)| {
        let (_, millis) = UNITS[1..].iter().find(|(unit, _)| *unit == per)?;
        runs.parse().ok().filter(|runs| (1..=*millis).contains(runs)).map(|runs| runs * (DAY / millis))
    });
    let message = "write a rate as a positive number of runs for one of the units `s`, `m`, `h` and `d`, in quotes: `\"10/s\"` or \
                   `\"500/h\"`; the highest rate is `\"1000/s\"`";
    rate.ok_or_else(|| syn::Error::new_spanned(value, message))
}

fn time(value: TokenStream) -> syn::Result<u64> {
    let text = syn::parse2::<LitStr>(value.clone()).map(|text| text.value()).unwrap_or_default();
    let in_unit = |(unit, millis): (&str, u64)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(millis);
    let message = "write a time as a positive number with one of the units `ms`, `s`, `m`, `h` and `d`, in quotes: `\"90s\"` or `\"12h\"`";
    UNITS
        .into_iter()
        .find_map(in_unit)
        .filter(|millis| *millis > 0)
        .ok_or_else(|| syn::Error::new_spanned(value, message))
}

fn keep(value: TokenStream) -> syn::Result<u64> {
    let millis = time(value.clone())?;
    if !(KEEP_MIN..=KEEP_MAX).contains(&millis) {
        let message = "an ended run is kept for `\"1m\"` at least, and for `\"30d\"` at most; let `then` store what has to last longer";
        return Err(syn::Error::new_spanned(value, message));
    }
    Ok(millis)
}

#[cfg(test)]
mod tests {
    use quote::ToTokens;
    use syn::parse_quote;

    use super::*;

    fn take(attribute: Attribute) -> (Rules, String, Vec<String>) {
        let mut method = parse_quote!(#attribute async fn flow() {});
        let mut errors = Errors::default();
        let rules = Rules::take(&mut method, &mut errors).unwrap();
        (rules, method.attrs[0].to_token_stream().to_string().replace(' ', ""), errors.messages())
    }

    #[test]
    fn the_other_arguments_go_to_the_message() {
        let (rules, rest, errors) =
            take(parse_quote!(#[flow(at_once = 4, version = 2, deadline = "90s", keep = "7d")]));
        assert_eq!((rules.at_once, rules.deadline, rules.keep), (4, Some(90_000), 7 * DAY));
        assert_eq!((&*rest, errors.len()), ("#[message(version=2,)]", 0));
        let (rules, ..) = take(parse_quote!(#[flow(deadline = "500ms")]));
        assert_eq!((rules.at_once, rules.deadline, rules.keep), (1, Some(500), DAY));
    }

    #[test]
    fn a_rate_is_never_exceeded_by_rounding() {
        let interval = |rate: &str| take(parse_quote!(#[flow(rate = #rate)])).0.interval;
        assert_eq!(["3/s", "1000/s", "90/m", "1/d"].map(interval), [334, 1, 667, DAY].map(Some));
        assert_eq!(["0/s", "1001/s", "1/ms", "10", "1.5/s"].map(interval), [None; 5]);
    }

    #[test]
    fn each_wrong_argument_is_one_error() {
        let wrong: [(Attribute, &str); 8] = [
            (parse_quote!(#[flow(at_once = 0)]), "from 1 to 1000"),
            (parse_quote!(#[flow(at_once = "4")]), "from 1 to 1000"),
            (parse_quote!(#[flow(deadline = 12)]), "in quotes"),
            (parse_quote!(#[flow(deadline = "1 week")]), "in quotes"),
            (parse_quote!(#[flow(keep = "31d")]), "at most"),
            (parse_quote!(#[flow(timeout = "1s")]), "does not take this argument"),
            (parse_quote!(#[flow(then)]), "does not take this argument"),
            (parse_quote!(#[flow = "x"]), "write `#[flow]`"),
        ];
        for (attribute, expected) in wrong {
            let (.., errors) = take(attribute);
            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
