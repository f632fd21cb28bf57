-- The mirror's tables. Everything in them is derived from the cluster's log: nothing reads them to decide anything, and
-- what is changed by hand is set right again. Keys are compared byte by byte, as Kontiki does.

-- +goose Up
CREATE TABLE projects (
    name         text COLLATE "C" PRIMARY KEY,
    domains      text[] NOT NULL,
    metadata     jsonb NOT NULL,
    env_names    text[] NOT NULL,
    active       text,
    next_number  bigint NOT NULL,
    created_at   timestamptz,
    updated_at   timestamptz,
    create_index bigint NOT NULL,
    modify_index bigint NOT NULL,
    gone_index   bigint,
    checksum     bytea
);
CREATE INDEX projects_live ON projects (name) WHERE gone_index IS NULL;
COMMENT ON TABLE projects IS 'Sites and services of the cluster, also those that were deleted';
COMMENT ON COLUMN projects.name IS 'Name of the project; a project that is made again under its old name takes over the row';
COMMENT ON COLUMN projects.domains IS 'Further host names that lead to the project';
COMMENT ON COLUMN projects.metadata IS 'health: the leader''s judgement of the active deployment (well, reason, since); user: the pairs that users gave the project';
COMMENT ON COLUMN projects.env_names IS 'Names of the environment variables that deployments get; the values are nowhere in this database';
COMMENT ON COLUMN projects.active IS 'deployments.id of the one that serves, NULL when none does';
COMMENT ON COLUMN projects.next_number IS 'Number that the next deployment will get';
COMMENT ON COLUMN projects.created_at IS 'When the project was made, by the clock of the node that was asked';
COMMENT ON COLUMN projects.updated_at IS 'When it was changed last';
COMMENT ON COLUMN projects.create_index IS 'Log index at which the project was made';
COMMENT ON COLUMN projects.modify_index IS 'Log index of its last change';
COMMENT ON COLUMN projects.gone_index IS 'Log index at which it was deleted, NULL while it is there';
COMMENT ON COLUMN projects.checksum IS 'Over the row once it is gone: shows whether history was changed by hand';

CREATE TABLE deployments (
    id               text COLLATE "C" PRIMARY KEY,
    project          text COLLATE "C" NOT NULL,
    number           bigint NOT NULL,
    status           text NOT NULL,
    phase            text NOT NULL,
    phase_progress   integer NOT NULL CHECK (phase_progress BETWEEN 0 AND 100),
    phase_metadata   jsonb NOT NULL,
    phase_updated_at timestamptz,
    attempt          bigint NOT NULL,
    stuck            bigint NOT NULL,
    source_type      text NOT NULL,
    actor            text,
    environment      text,
    preview          boolean NOT NULL,
    automatic        boolean NOT NULL,
    rollback_of      text,
    replaced         text,
    builder          text,
    targets          text[] NOT NULL,
    failure_code     text,
    failure_message  text,
    created_at       timestamptz,
    started_at       timestamptz,
    finished_at      timestamptz,
    document         jsonb NOT NULL,
    create_index     bigint NOT NULL,
    modify_index     bigint NOT NULL,
    gone_index       bigint,
    checksum         bytea
);
CREATE INDEX deployments_live ON deployments (id) WHERE gone_index IS NULL;
CREATE INDEX deployments_project ON deployments (project, id);
CREATE INDEX deployments_stuck ON deployments (phase_updated_at) WHERE status = 'running' AND gone_index IS NULL;
COMMENT ON TABLE deployments IS 'Deployments, also those that the cluster itself no longer keeps';
COMMENT ON COLUMN deployments.id IS 'ULID: sorts by the time at which the deployment was asked for';
COMMENT ON COLUMN deployments.project IS 'projects.name';
COMMENT ON COLUMN deployments.number IS 'Counts the project''s deployments from 1';
COMMENT ON COLUMN deployments.status IS 'queued, running, active, superseded, preview, failed or cancelled';
COMMENT ON COLUMN deployments.phase IS 'queued, pulling_source, building, copying_files, creating_symlinks, updating_routes, health_check, active or failed';
COMMENT ON COLUMN deployments.phase_progress IS 'Per cent of the whole way, 0 to 100; 0 for one that failed';
COMMENT ON COLUMN deployments.phase_metadata IS 'What phases had to tell, such as files copied: names to strings';
COMMENT ON COLUMN deployments.phase_updated_at IS 'Last phase change, report or heartbeat';
COMMENT ON COLUMN deployments.attempt IS 'Tries of the present phase, from 1';
COMMENT ON COLUMN deployments.stuck IS 'How often it was found without progress or heartbeat';
COMMENT ON COLUMN deployments.source_type IS 'upload, git or image';
COMMENT ON COLUMN deployments.actor IS 'Who asked for it: the name of an API token, or node:<id>';
COMMENT ON COLUMN deployments.environment IS 'Overlay of the project file, NULL for none';
COMMENT ON COLUMN deployments.preview IS 'It serves under its own host only and never becomes the project''s active one';
COMMENT ON COLUMN deployments.automatic IS 'A rollback that the leader ordered';
COMMENT ON COLUMN deployments.rollback_of IS 'deployments.id of the one whose artifact it brings back, NULL for none';
COMMENT ON COLUMN deployments.replaced IS 'deployments.id of the one that was active before, NULL for none';
COMMENT ON COLUMN deployments.builder IS 'nodes.id of the node that builds, NULL before it is chosen';
COMMENT ON COLUMN deployments.targets IS 'nodes.id of the nodes that are to serve it';
COMMENT ON COLUMN deployments.failure_code IS 'Code of the error that ended it or its last attempt, NULL for none';
COMMENT ON COLUMN deployments.failure_message IS 'What happened, in words';
COMMENT ON COLUMN deployments.created_at IS 'When it was asked for, by the clock of the node that was asked';
COMMENT ON COLUMN deployments.started_at IS 'When it left the queue';
COMMENT ON COLUMN deployments.finished_at IS 'When it became active, or came to its end';
COMMENT ON COLUMN deployments.document IS 'The whole deployment as GET /api/deployments/<id> gives it, without its timeline and without secret values';
COMMENT ON COLUMN deployments.create_index IS 'Log index at which it was made';
COMMENT ON COLUMN deployments.modify_index IS 'Log index of its last change';
COMMENT ON COLUMN deployments.gone_index IS 'Log index at which the cluster forgot it, NULL while it is there';
COMMENT ON COLUMN deployments.checksum IS 'Over the row once it is gone: shows whether history was changed by hand';

CREATE TABLE deployment_events (
    deployment text COLLATE "C" NOT NULL,
    index      bigint NOT NULL,
    ordinal    integer NOT NULL,
    term       bigint NOT NULL,
    at         timestamptz,
    phase      text NOT NULL,
    progress   integer NOT NULL,
    attempt    bigint NOT NULL,
    node       text,
    message    text NOT NULL,
    checksum   bytea NOT NULL,
    PRIMARY KEY (deployment, index, ordinal)
);
CREATE INDEX deployment_events_at ON deployment_events USING brin (at);
COMMENT ON TABLE deployment_events IS 'The timelines of deployments: every phase change, attempt and decision, also those that the cluster itself no longer keeps';
COMMENT ON COLUMN deployment_events.deployment IS 'deployments.id';
COMMENT ON COLUMN deployment_events.index IS 'Log index of the entry that made it';
COMMENT ON COLUMN deployment_events.ordinal IS 'Counts the events of one deployment in one entry from 0';
COMMENT ON COLUMN deployment_events.term IS 'Raft term of the entry';
COMMENT ON COLUMN deployment_events.at IS 'When, by the clock of the node that reported';
COMMENT ON COLUMN deployment_events.phase IS 'Phase that the deployment was in then';
COMMENT ON COLUMN deployment_events.progress IS 'deployments.phase_progress then';
COMMENT ON COLUMN deployment_events.attempt IS 'Try of the phase, from 1';
COMMENT ON COLUMN deployment_events.node IS 'nodes.id of the node it is about, NULL for none';
COMMENT ON COLUMN deployment_events.message IS 'What happened, in words';
COMMENT ON COLUMN deployment_events.checksum IS 'Over the row: shows whether history was changed by hand';

CREATE TABLE nodes (
    id           text COLLATE "C" PRIMARY KEY,
    state        text NOT NULL,
    reason       text,
    drain        text,
    engine       text,
    version      text,
    cluster_addr text NOT NULL,
    api_addr     text NOT NULL,
    ingress_addr text NOT NULL,
    state_at     timestamptz,
    joined_at    timestamptz,
    create_index bigint NOT NULL,
    modify_index bigint NOT NULL,
    gone_index   bigint,
    checksum     bytea
);
CREATE INDEX nodes_live ON nodes (id) WHERE gone_index IS NULL;
COMMENT ON TABLE nodes IS 'Members of the cluster, also those that were removed';
COMMENT ON COLUMN nodes.id IS 'ID of the node';
COMMENT ON COLUMN nodes.state IS 'ready, away, lost or leaving';
COMMENT ON COLUMN nodes.reason IS 'Why state is what it is';
COMMENT ON COLUMN nodes.drain IS 'draining or drained, NULL for a node that may serve';
COMMENT ON COLUMN nodes.engine IS 'docker or embedded';
COMMENT ON COLUMN nodes.version IS 'Version of Kontiki that it runs';
COMMENT ON COLUMN nodes.cluster_addr IS 'host:port for the other nodes';
COMMENT ON COLUMN nodes.api_addr IS 'host:port for users';
COMMENT ON COLUMN nodes.ingress_addr IS 'host:port for the users of what is deployed';
COMMENT ON COLUMN nodes.state_at IS 'Since when it is in that state';
COMMENT ON COLUMN nodes.joined_at IS 'When it joined';
COMMENT ON COLUMN nodes.create_index IS 'Log index at which it joined';
COMMENT ON COLUMN nodes.modify_index IS 'Log index of its last change';
COMMENT ON COLUMN nodes.gone_index IS 'Log index at which it was removed, NULL while it is a member';
COMMENT ON COLUMN nodes.checksum IS 'Over the row once it is gone: shows whether history was changed by hand';

CREATE TABLE repairs (
    id           text COLLATE "C" PRIMARY KEY,
    kind         text NOT NULL,
    node         text NOT NULL,
    project      text,
    deployment   text,
    digest       text,
    object       text,
    reason       text NOT NULL,
    state        text NOT NULL,
    attempt      bigint NOT NULL,
    ordered_at   timestamptz,
    finished_at  timestamptz,
    message      text,
    create_index bigint NOT NULL,
    modify_index bigint NOT NULL,
    gone_index   bigint,
    checksum     bytea
);
CREATE INDEX repairs_live ON repairs (id) WHERE gone_index IS NULL;
COMMENT ON TABLE repairs IS 'Orders to single nodes outside of deployments: what the cluster mended, moved and cleaned up, also what it itself no longer keeps';
COMMENT ON COLUMN repairs.id IS 'ID of the repair';
COMMENT ON COLUMN repairs.kind IS 'place, cleanup, forget, fetch_blob, drop_blob, restart, remove or retire';
COMMENT ON COLUMN repairs.node IS 'nodes.id of the node that is to do it';
COMMENT ON COLUMN repairs.project IS 'projects.name, NULL when it is about none';
COMMENT ON COLUMN repairs.deployment IS 'deployments.id, NULL when it is about none';
COMMENT ON COLUMN repairs.digest IS 'Digest of the blob it is about, NULL for none';
COMMENT ON COLUMN repairs.object IS 'kind:id of the stray that is to be removed, or how thorough it is to be';
COMMENT ON COLUMN repairs.reason IS 'Why the leader ordered it';
COMMENT ON COLUMN repairs.state IS 'pending, done or abandoned';
COMMENT ON COLUMN repairs.attempt IS 'Tries of the node, from 1';
COMMENT ON COLUMN repairs.ordered_at IS 'When it was ordered';
COMMENT ON COLUMN repairs.finished_at IS 'When it was done or given up';
COMMENT ON COLUMN repairs.message IS 'What the node had to say';
COMMENT ON COLUMN repairs.create_index IS 'Log index at which it was ordered';
COMMENT ON COLUMN repairs.modify_index IS 'Log index of its last change';
COMMENT ON COLUMN repairs.gone_index IS 'Log index at which the cluster forgot it, NULL while it is there';
COMMENT ON COLUMN repairs.checksum IS 'Over the row once it is gone: shows whether history was changed by hand';

CREATE TABLE audit (
    index    bigint NOT NULL,
    ordinal  integer NOT NULL,
    at       timestamptz,
    actor    text NOT NULL,
    action   text NOT NULL,
    object   text,
    refused  text,
    checksum bytea NOT NULL,
    PRIMARY KEY (index, ordinal)
);
CREATE INDEX audit_at ON audit USING brin (at);
COMMENT ON TABLE audit IS 'Who changed what, and what was refused';
COMMENT ON COLUMN audit.index IS 'Log index of the entry';
COMMENT ON COLUMN audit.ordinal IS 'Counts the records of one entry from 0';
COMMENT ON COLUMN audit.at IS 'When, by the clock of the node that was asked';
COMMENT ON COLUMN audit.actor IS 'Name of an API token, or node:<id>';
COMMENT ON COLUMN audit.action IS 'Kind of the command, as object.verb';
COMMENT ON COLUMN audit.object IS 'What it was about, NULL for the cluster itself';
COMMENT ON COLUMN audit.refused IS 'Code of the error when nothing changed, NULL when it took effect';
COMMENT ON COLUMN audit.checksum IS 'Over the row: shows whether history was changed by hand';

CREATE TABLE mirror_state (
    single        boolean PRIMARY KEY CHECK (single),
    cluster_id    text NOT NULL,
    life          text NOT NULL,
    applied_index bigint NOT NULL CHECK (applied_index >= 0),
    history_from  bigint NOT NULL,
    log_time      timestamptz,
    writer_term   bigint NOT NULL,
    writer_node   text NOT NULL,
    updated_at    timestamptz NOT NULL
);
COMMENT ON TABLE mirror_state IS 'One row: how far the mirror is, and who writes it';
COMMENT ON COLUMN mirror_state.single IS 'true';
COMMENT ON COLUMN mirror_state.cluster_id IS 'The cluster whose mirror this is; no other one writes here';
COMMENT ON COLUMN mirror_state.life IS 'Made when the mirror began from nothing or was set back: within one life applied_index never falls, but for a database that was restored from a backup';
COMMENT ON COLUMN mirror_state.applied_index IS 'The tables have exactly what the cluster''s log had come to at this index';
COMMENT ON COLUMN mirror_state.history_from IS 'What came and went before this log index may be missing; everything since is here';
COMMENT ON COLUMN mirror_state.log_time IS 'The log''s own time at applied_index';
COMMENT ON COLUMN mirror_state.writer_term IS 'Raft term of the leader that writes; those of earlier terms no longer can';
COMMENT ON COLUMN mirror_state.writer_node IS 'nodes.id of that leader';
COMMENT ON COLUMN mirror_state.updated_at IS 'When it was written last, by this server''s clock';

CREATE VIEW v_active AS
SELECT d.project, d.id AS deployment, d.number, d.finished_at AS active_since, d.targets AS nodes, d.source_type, d.actor,
       p.metadata #>> '{health,well}' AS health, p.metadata #>> '{health,reason}' AS health_reason
FROM deployments d JOIN projects p ON p.name = d.project AND p.gone_index IS NULL
WHERE d.status = 'active' AND d.gone_index IS NULL;
COMMENT ON VIEW v_active IS 'What serves now: one row for each project that has an active deployment';
COMMENT ON COLUMN v_active.project IS 'projects.name';
COMMENT ON COLUMN v_active.deployment IS 'deployments.id';
COMMENT ON COLUMN v_active.number IS 'Number of the deployment within its project';
COMMENT ON COLUMN v_active.active_since IS 'When it became active';
COMMENT ON COLUMN v_active.nodes IS 'Nodes that are to serve it';
COMMENT ON COLUMN v_active.source_type IS 'upload, git or image';
COMMENT ON COLUMN v_active.actor IS 'Who deployed it';
COMMENT ON COLUMN v_active.health IS 'healthy, degraded, unhealthy, starting or unknown';
COMMENT ON COLUMN v_active.health_reason IS 'Why';

CREATE VIEW v_stuck AS
SELECT project, id AS deployment, number, phase, phase_progress, attempt, builder, targets, phase_updated_at,
       now() - phase_updated_at AS silent_for, stuck AS found_stuck
FROM deployments
WHERE status = 'running' AND gone_index IS NULL AND phase_updated_at < now() - interval '5 minutes';
COMMENT ON VIEW v_stuck IS 'Running deployments without progress or heartbeat for 5 minutes, by this server''s clock';
COMMENT ON COLUMN v_stuck.project IS 'projects.name';
COMMENT ON COLUMN v_stuck.deployment IS 'deployments.id';
COMMENT ON COLUMN v_stuck.number IS 'Number of the deployment within its project';
COMMENT ON COLUMN v_stuck.phase IS 'Phase that it is in';
COMMENT ON COLUMN v_stuck.phase_progress IS 'Per cent of the whole way';
COMMENT ON COLUMN v_stuck.attempt IS 'Tries of the phase';
COMMENT ON COLUMN v_stuck.builder IS 'Node that builds it';
COMMENT ON COLUMN v_stuck.targets IS 'Nodes that are to serve it';
COMMENT ON COLUMN v_stuck.phase_updated_at IS 'When something was heard of it last';
COMMENT ON COLUMN v_stuck.silent_for IS 'How long ago that was';
COMMENT ON COLUMN v_stuck.found_stuck IS 'How often the leader has found it stuck';

CREATE VIEW v_success_rate AS
SELECT project, count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview')) AS worked,
       count(*) FILTER (WHERE status = 'failed') AS failed, count(*) FILTER (WHERE status = 'cancelled') AS cancelled,
       round(100.0 * count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview')) /
             nullif(count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview', 'failed')), 0), 1) AS success_percent,
       percentile_cont(0.5) WITHIN GROUP (ORDER BY extract(epoch FROM finished_at - started_at))
             FILTER (WHERE status IN ('active', 'superseded', 'preview')) AS median_seconds
FROM deployments
GROUP BY project;
COMMENT ON VIEW v_success_rate IS 'How the deployments of each project went, over all of its history';
COMMENT ON COLUMN v_success_rate.project IS 'projects.name';
COMMENT ON COLUMN v_success_rate.worked IS 'Deployments that are or were active, or are previews';
COMMENT ON COLUMN v_success_rate.failed IS 'Deployments that never worked';
COMMENT ON COLUMN v_success_rate.cancelled IS 'Deployments that somebody, or a newer one in the queue, stopped; they do not count for the rate';
COMMENT ON COLUMN v_success_rate.success_percent IS 'worked of worked and failed, NULL while there are none';
COMMENT ON COLUMN v_success_rate.median_seconds IS 'Half of those that worked took no longer from leaving the queue';

-- +goose Down
DROP VIEW v_active, v_stuck, v_success_rate;
DROP TABLE projects, deployments, deployment_events, nodes, repairs, audit, mirror_state;
