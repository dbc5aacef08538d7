CREATE TABLE IF NOT EXISTS orders (
    id       text PRIMARY KEY,
    customer text NOT NULL,
    cents    bigint NOT NULL,
    paid     boolean NOT NULL DEFAULT false
);

-- The read model. Its state has one row: the position in the stream, and the fence of its writer.
CREATE TABLE IF NOT EXISTS revenue (customer text PRIMARY KEY, cents bigint NOT NULL);
CREATE TABLE IF NOT EXISTS revenue_orders (id text PRIMARY KEY); -- the orders that it has summed
CREATE TABLE IF NOT EXISTS revenue_state AS SELECT '' AS position, '' COLLATE "C" AS fence;
