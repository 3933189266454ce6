-- Tokens for the role etcd. SQLite cannot change a constraint, so the table is replaced. The rowid
-- stays, because it orders the tokens of a node.
CREATE TABLE new_tokens (
    id BLOB PRIMARY KEY CHECK (length(id) = 10),
    node TEXT NOT NULL REFERENCES nodes (name),
    verify_key BLOB NOT NULL CHECK (length(verify_key) = 32),
    role TEXT NOT NULL CHECK (role IN ('control-plane', 'etcd', 'worker', 'load-balancer')),
    approval TEXT NOT NULL CHECK (approval IN ('code', 'auto')),
    issued_at INTEGER NOT NULL,
    not_after INTEGER NOT NULL,
    state TEXT NOT NULL CHECK (state IN
        ('issued', 'awaiting', 'claimed', 'signed', 'burned', 'rejected', 'void')),
    key BLOB CHECK (length(key) = 32 OR state NOT IN ('awaiting', 'claimed', 'signed')),
    claimed_at INTEGER,
    claimed_from TEXT,
    facts_json TEXT,
    wrong_codes INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO new_tokens (rowid, id, node, verify_key, role, approval, issued_at, not_after, state,
    key, claimed_at, claimed_from, facts_json, wrong_codes)
SELECT rowid, * FROM tokens;
DROP TABLE tokens;
ALTER TABLE new_tokens RENAME TO tokens;
-- Each connection to a node reads its keys.
CREATE INDEX certificates_of_node ON certificates (node);
CREATE INDEX tokens_of_node ON tokens (node);
