INSERT INTO holdfast_outbox (id, destination, keys, payload, ordering_key, lane, headers, created_at)
VALUES ('0a0b0c0d-0000-4000-8000-000000000001', 'ORDERS', '["orders.new"]', CAST('from the outbox' AS BLOB), '7', 54, '{}', strftime('%s') * 1000000);
