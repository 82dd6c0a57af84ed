//! The sort key of `rust_decimal`: the whole part and the fraction, both with the sign. So 1.5 and 1.50 are one key.

use rust_decimal::Decimal;

/// The digits of a stored fraction. All further digits of a `Decimal` are zeros.
const DIGITS: u32 = 28;

stored_as!(Decimal, "Decimal", (i128, i128), split, join);

fn split(number: Decimal) -> (i128, i128) {
    // `rescale` can append zeros beyond these digits.
    let number = number.normalize();
    let one = 10_i128.pow(number.scale());
    let fraction = number.mantissa() % one;
    (number.mantissa() / one, fraction * 10_i128.pow(DIGITS.saturating_sub(number.scale())))
}

fn join((whole, mut fraction): (i128, i128)) -> Option<Decimal> {
    let mut scale = DIGITS;
    while scale > 0 && fraction % 10 == 0 {
        fraction /= 10;
        scale -= 1;
    }
    let mantissa = whole.checked_mul(10_i128.pow(scale))?.checked_add(fraction)?;
    Decimal::try_from_i128_with_scale(mantissa, scale).ok()
}
