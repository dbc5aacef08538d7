-- The single row that every commit updates conditionally. It puts commits in one order.
CREATE TABLE margay_head (
    only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    version  bigint NOT NULL,
    tag      text NOT NULL
);
INSERT INTO margay_head (version, tag) VALUES (0, '');

-- Logs, shards, nodes, keys, events and recent commits. The type json stores any string that Go
-- encodes, whereas jsonb rejects \u0000.
CREATE TABLE margay_rows (
    kind    text NOT NULL,
    key     text NOT NULL,
    value   json NOT NULL,
    version bigint NOT NULL, -- of the commit that wrote the row
    PRIMARY KEY (kind, key)
);
CREATE INDEX margay_rows_version ON margay_rows (version);
