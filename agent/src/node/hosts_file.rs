//! The format of /etc/hosts, in which quorate has a block of lines between two markers.

/// The path of the file.
pub const PATH: &str = "/etc/hosts";
/// The line before the block.
pub const BEGIN: &str =
    "# BEGIN quorate: the cluster's nodes. Changes between these lines are overwritten.";
/// The line after the block.
pub const END: &str = "# END quorate";

/// Returns the lines of quorate's block, and all others, with their line ends. If the end marker is
/// missing, only the start marker belongs to the block.
pub fn split(file: &str) -> (Vec<&str>, Vec<&str>) {
    let (mut block, mut rest) = (Vec::new(), Vec::new());
    let mut lines = file.split_inclusive('\n');
    while let Some(line) = lines.next() {
        if line.trim_end() != BEGIN {
            rest.extend(Some(line).filter(|line| line.trim_end() != END));
            continue;
        }
        let ours: Vec<&str> =
            lines.clone().take_while(|line| ![BEGIN, END].contains(&line.trim_end())).collect();
        if lines.clone().nth(ours.len()).is_some_and(|line| line.trim_end() == END) {
            lines.nth(ours.len());
            block.extend(ours);
        }
    }
    (block, rest)
}

/// Returns the address and the names of a line, if it has any.
pub fn entry(line: &str) -> Option<(&str, Vec<&str>)> {
    let line = line.split('#').next()?;
    let mut words = line.split_whitespace();
    Some((words.next()?, words.collect()))
}
