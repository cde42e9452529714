-- Finds payments by the start or the end of their recipient, and deposits by those of their sender. Both backends use this file.
CREATE INDEX IF NOT EXISTS payment_by_start ON payment_transfer (substr(lower(recipient), 1, 6), created_ms, number);
CREATE INDEX IF NOT EXISTS payment_by_end ON payment_transfer (substr(lower(recipient), length(recipient) - 3), created_ms, number);
CREATE INDEX IF NOT EXISTS deposit_by_start ON book_row (substr(lower(counterparty), 1, 6), time_ms, number)
    WHERE kind IN ('deposit', 'held');
CREATE INDEX IF NOT EXISTS deposit_by_end ON book_row (substr(lower(counterparty), length(counterparty) - 3), time_ms, number)
    WHERE kind IN ('deposit', 'held');
