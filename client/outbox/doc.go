// SPDX-License-Identifier: Apache-2.0

// Package outbox publishes a record if, and only if, a Postgres transaction commits.
//
// The application creates the table in [Schema], and inserts a [Message] in the transaction that
// changes its own data. A [Relay] publishes each row with a dedup id, and deletes the row once its
// record is acknowledged. If the relay is in doubt, it risks a duplicate and never a loss.
//
// The package needs Postgres 15 or later, and imports no driver.
package outbox

// IDHeader is the header in which each record has its row's dedup_id. If a row is stored twice, both
// records have the same value, so a worker deduplicates its effects by it.
const IDHeader = "outbox-id"

// Schema creates the table margay_outbox and its index, unless they exist. Run it in a migration,
// because [Relay] never changes the table. Running it again blocks no insert. The columns are a stable
// interface, so any program may insert with plain SQL.
const Schema = `CREATE TABLE IF NOT EXISTS margay_outbox (
    log        text COLLATE "C" NOT NULL,
    -- With a larger cache, a later transaction could get a lower id.
    id         bigint GENERATED ALWAYS AS IDENTITY (CACHE 1),
    key        bytea,
    value      bytea,
    headers    jsonb,
    priority   smallint NOT NULL DEFAULT 0,
    not_before timestamptz,
    expires    timestamptz,
    dedup_id   text NOT NULL DEFAULT gen_random_uuid()::text,
    created    timestamptz NOT NULL DEFAULT clock_timestamp(),
    error      text,
    PRIMARY KEY (log, id),
    CONSTRAINT log_is_a_name CHECK (
        log ~ '^([a-z0-9][a-z0-9._-]*/){0,2}[A-Za-z0-9._-]+$' AND length(log) <= 379),
    -- The last KiB is for the dedup id and the record's framing.
    CONSTRAINT record_within_8_mib CHECK (
        coalesce(octet_length(key), 0) + coalesce(octet_length(value), 0)
        + coalesce(octet_length(convert_to(headers::text, 'UTF8')), 0) <= 8387584),
    CONSTRAINT headers_are_an_object_of_strings CHECK (
        jsonb_typeof(headers) = 'object'
        AND NOT jsonb_path_exists(headers, 'strict $.* ? (@.type() != "string")', '{}', true)),
    CONSTRAINT header_dedup_id_is_reserved CHECK (headers -> 'dedup-id' IS NULL),
    CONSTRAINT priority_from_0_to_9 CHECK (priority BETWEEN 0 AND 9),
    CONSTRAINT not_before_is_reachable CHECK (not_before < 'infinity'),
    CONSTRAINT expires_after_not_before CHECK (expires > not_before),
    CONSTRAINT dedup_id_of_1_to_128_bytes CHECK (octet_length(convert_to(dedup_id, 'UTF8')) BETWEEN 1 AND 128),
    CONSTRAINT created_is_finite CHECK (isfinite(created))
);
-- CREATE INDEX IF NOT EXISTS would lock the table even if the index exists.
DO $$ BEGIN IF to_regclass(quote_ident(current_schema()) || '.margay_outbox_waiting') IS NULL THEN
    CREATE INDEX margay_outbox_waiting ON margay_outbox (log, id) WHERE error IS NULL; END IF; END $$;
`
