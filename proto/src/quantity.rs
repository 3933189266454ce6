//! The quantities of Kubernetes, such as `100m` and `170Mi`.

/// Returns the value of a quantity; `None` if the text is none.
pub fn quantity(text: &str) -> Option<f64> {
    let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].into_iter().zip(1..);
    let decimal = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"].into_iter().zip(-3..);
    let binary = binary.map(|(unit, power)| (unit, 1024_f64.powi(power)));
    let mut units = binary.chain(decimal.map(|(unit, power)| (unit, 1000_f64.powi(power))));
    let value = units
        .find_map(|(unit, factor)| Some(text.strip_suffix(unit)?.parse::<f64>().ok()? * factor));
    value.filter(|value| value.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_binary_or_decimal() {
        let values = ["500m", "2", "1e3", "2k", "2Ki", "2GB", "inf"].map(quantity);
        assert_eq!(values, [Some(0.5), Some(2.0), Some(1e3), Some(2e3), Some(2048.0), None, None]);
    }
}
