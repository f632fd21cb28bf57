-- A deployment with services has one more row for each replica of a service. The views count only the deployment itself.

-- +goose Up
ALTER TABLE deployments
    ADD COLUMN parent text GENERATED ALWAYS AS (document ->> 'parent') STORED,
    ADD COLUMN service text GENERATED ALWAYS AS (document ->> 'service') STORED;
COMMENT ON COLUMN deployments.parent IS 'For a replica of a service, deployments.id of the deployment that created it; otherwise NULL';
COMMENT ON COLUMN deployments.service IS 'For a replica of a service, the name of the service; otherwise NULL';
COMMENT ON COLUMN deployments.status IS 'queued, running, active, superseded, preview, failed or cancelled; completed for a one-shot service';

CREATE OR REPLACE VIEW v_active AS
SELECT d.project, d.id AS deployment, d.number, d.finished_at AS active_since, d.targets AS nodes, d.source_type, d.actor,
       p.metadata #>> '{health,well}' AS health, p.metadata #>> '{health,reason}' AS health_reason
FROM deployments d JOIN projects p ON p.name = d.project AND p.gone_index IS NULL
WHERE d.status = 'active' AND d.gone_index IS NULL AND d.parent IS NULL;

-- Services report progress themselves, and waiting for another service does not count as stuck.
CREATE OR REPLACE VIEW v_stuck AS
SELECT project, id AS deployment, number, phase, phase_progress, attempt, builder, targets, phase_updated_at,
       now() - phase_updated_at AS silent_for, stuck AS found_stuck
FROM deployments
WHERE status = 'running' AND gone_index IS NULL AND phase_updated_at < now() - interval '5 minutes'
      AND document -> 'members' IS NULL AND document -> 'waiting_for' IS NULL;

CREATE OR REPLACE VIEW v_success_rate AS
SELECT project, count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview')) AS worked,
       count(*) FILTER (WHERE status = 'failed') AS failed, count(*) FILTER (WHERE status = 'cancelled') AS cancelled,
       round(100.0 * count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview')) /
             nullif(count(*) FILTER (WHERE status IN ('active', 'superseded', 'preview', 'failed')), 0), 1) AS success_percent,
       percentile_cont(0.5) WITHIN GROUP (ORDER BY extract(epoch FROM finished_at - started_at))
             FILTER (WHERE status IN ('active', 'superseded', 'preview')) AS median_seconds
FROM deployments
WHERE parent IS NULL
GROUP BY project;

CREATE VIEW v_services AS
SELECT project, service, coalesce((document ->> 'replica')::integer, 0) AS replica, id AS deployment, number, finished_at AS active_since,
       ARRAY(SELECT jsonb_array_elements(document -> 'instances') ->> 'node') AS nodes,
       document #>> '{health,well}' AS health, document #>> '{health,reason}' AS health_reason
FROM deployments
WHERE status = 'active' AND gone_index IS NULL AND parent IS NOT NULL;
COMMENT ON VIEW v_services IS 'Live services: one row for each replica';
COMMENT ON COLUMN v_services.project IS 'projects.name';
COMMENT ON COLUMN v_services.service IS 'Name of the service';
COMMENT ON COLUMN v_services.replica IS 'Index of the replica, from 0';
COMMENT ON COLUMN v_services.deployment IS 'deployments.id of the replica';
COMMENT ON COLUMN v_services.number IS 'Number of the deployment that last changed the service';
COMMENT ON COLUMN v_services.active_since IS 'When the replica went live';
COMMENT ON COLUMN v_services.nodes IS 'Nodes that run it';
COMMENT ON COLUMN v_services.health IS 'healthy, degraded, unhealthy, starting or unknown';
COMMENT ON COLUMN v_services.health_reason IS 'Reason for health';
