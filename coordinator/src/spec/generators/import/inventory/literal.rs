//! Reads a value of INI, which Ansible takes as a literal of Python if it is one.

use serde_json::{Map, Number, Value};

use super::LEVELS;

/// Returns the literal, which a comment may follow, or else the whole text. `true` is text.
pub(super) fn literal(text: &str) -> Value {
    let mut rest = Rest(text);
    let value = rest.tuple(0).filter(|_| rest.0.trim().is_empty() || rest.takes('#'));
    value.unwrap_or_else(|| text.into())
}

/// The text that is not read yet.
struct Rest<'a>(&'a str);

impl Rest<'_> {
    fn takes(&mut self, mark: char) -> bool {
        let after = self.0.trim_start().strip_prefix(mark);
        self.0 = after.unwrap_or(self.0);
        after.is_some()
    }

    fn is_at_end(&self) -> bool {
        self.0.trim_start().chars().next().is_none_or(|it| "#)]}".contains(it))
    }

    /// Reads one value, or several with commas.
    fn tuple(&mut self, level: usize) -> Option<Value> {
        let first = self.value(level)?;
        if !self.takes(',') {
            return Some(first);
        }
        Some([first].into_iter().chain(self.items(level)?).collect())
    }

    fn items(&mut self, level: usize) -> Option<Vec<Value>> {
        let mut items = Vec::new();
        while !self.is_at_end() {
            items.push(self.value(level)?);
            if !self.takes(',') {
                break;
            }
        }
        Some(items)
    }

    fn entries(&mut self, level: usize) -> Option<Map<String, Value>> {
        let mut entries = Map::new();
        while !self.is_at_end() {
            let key = self.value(level).filter(|_| self.takes(':'))?;
            let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
            entries.insert(key, self.value(level)?);
            if !self.takes(',') {
                break;
            }
        }
        Some(entries)
    }

    fn value(&mut self, level: usize) -> Option<Value> {
        let inner = Some(level + 1).filter(|inner| *inner <= LEVELS)?;
        let (value, end) = if self.takes('[') {
            (self.items(inner)?.into(), ']')
        } else if self.takes('{') {
            (self.entries(inner)?.into(), '}')
        } else if self.takes('(') {
            (if self.is_at_end() { Value::Array(Vec::new()) } else { self.tuple(inner)? }, ')')
        } else {
            return self.scalar();
        };
        self.takes(end).then_some(value)
    }

    fn scalar(&mut self) -> Option<Value> {
        let mut text = None::<String>;
        // Adjacent strings are one.
        while let Some(quote) = ['"', '\''].into_iter().find(|quote| self.takes(*quote)) {
            self.string(quote, text.get_or_insert_default())?;
        }
        if let Some(text) = text {
            return Some(text.into());
        }
        let rest = self.0.trim_start();
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !"_.+-".contains(it));
        let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
        self.0 = rest;
        match word {
            "True" => Some(true.into()),
            "False" => Some(false.into()),
            "None" => Some(Value::Null),
            _ => number(word).map(Value::Number),
        }
    }

    fn string(&mut self, quote: char, text: &mut String) -> Option<()> {
        let mut letters = self.0.chars();
        loop {
            match letters.next()? {
                letter if letter == quote => break,
                '\\' => match letters.next()? {
                    'n' => text.push('\n'),
                    'r' => text.push('\r'),
                    't' => text.push('\t'),
                    same @ ('\\' | '"' | '\'') => text.push(same),
                    kind @ ('x' | 'u') => {
                        let digits = letters.by_ref().take(if kind == 'x' { 2 } else { 4 });
                        let code = u32::from_str_radix(&String::from_iter(digits), 16).ok()?;
                        text.push(char::from_u32(code)?);
                    }
                    other => text.extend(['\\', other]),
                },
                letter => text.push(letter),
            }
        }
        self.0 = letters.as_str();
        Some(())
    }
}

/// Parses `1_000`, `0x1f`, `0o7` and `1e3`, but not `007`.
fn number(word: &str) -> Option<Number> {
    let unsigned = word.strip_prefix(['-', '+']).unwrap_or(word);
    let is_number = unsigned.starts_with(|it: char| it.is_ascii_digit() || it == '.');
    if !is_number || word.ends_with('_') || word.contains("__") {
        return None;
    }
    let digits = unsigned.replace('_', "").to_ascii_lowercase();
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter();
    let mut prefixed = prefixed.filter_map(|(it, radix)| Some((digits.strip_prefix(it)?, radix)));
    let (digits, radix) = prefixed.next().unwrap_or((&digits, 10));
    if radix == 10 && digits.contains(['.', 'e']) {
        return Number::from_f64(word.replace('_', "").parse().ok()?);
    }
    let value = i64::from_str_radix(digits, radix).ok()?;
    let is_valid = radix != 10 || value == 0 || !digits.starts_with('0');
    let value = if word.starts_with('-') { value.checked_neg()? } else { value };
    is_valid.then(|| value.into())
}
