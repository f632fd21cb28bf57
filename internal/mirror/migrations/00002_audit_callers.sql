-- Who asked for a change, from where, and which project it was about: records of earlier versions have none of it.

-- +goose Up
ALTER TABLE audit ADD COLUMN project text, ADD COLUMN token text, ADD COLUMN via text, ADD COLUMN address text, ADD COLUMN request text;
COMMENT ON COLUMN audit.actor IS 'Name of a person or of an API token, or node:<id>';
COMMENT ON COLUMN audit.project IS 'Project that it was about, NULL for the cluster';
COMMENT ON COLUMN audit.token IS 'Name of the API token that was shown, session for somebody who had signed in';
COMMENT ON COLUMN audit.via IS 'page or webhook, NULL for the API itself';
COMMENT ON COLUMN audit.address IS 'Address that the request came from';
COMMENT ON COLUMN audit.request IS 'ID of the request, as the node''s log has it';

-- +goose Down
ALTER TABLE audit DROP COLUMN project, DROP COLUMN token, DROP COLUMN via, DROP COLUMN address, DROP COLUMN request;
