//! The agent's ledger with damaged contents: parsed contents are written without a change.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_agent::executor::ledger::Content;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(content) = serde_json::from_slice::<Content>(bytes) {
        let written = serde_json::to_vec(&content).unwrap();
        assert_eq!(serde_json::from_slice::<Content>(&written).unwrap(), content);
    }
});
