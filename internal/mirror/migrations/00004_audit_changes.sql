-- Audit records say what changed.

-- +goose Up
ALTER TABLE audit ADD COLUMN changes text;
COMMENT ON COLUMN audit.changes IS 'What changed, such as keep: 5 → 7; never the value of a variable or secret';
