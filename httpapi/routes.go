package httpapi

import (
	"net/http"
	"slices"

	"kontiki/api"
)

// Media types of request bodies.
var (
	jsonBody     = []string{api.ContentTypeJSON}
	deployBodies = append([]string{api.ContentTypeJSON, typeMultipart}, archiveTypes...)
	hookBodies   = []string{api.ContentTypeJSON, "application/x-www-form-urlencoded"}
)

var listParams = []string{"limit", "cursor"}

// routes returns every API route. The OpenAPI document is generated from the same table.
func (s *server) routes() []route {
	get, post, put, patch, del := http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete
	deployments := append([]string{"status", "phase", paramBefore}, listParams...)
	health := []string{"health_path", "health_interval", "health_timeout", "health_retries", "health_start_period"}
	deploy := append([]string{"create", "replicas", "label", "preview", "environment"}, health...)
	plan := append([]string{"create", "replicas", "preview", "source", "kind", "exclusive", "unread", "image_volumes"}, health...)
	logs := []string{"follow", "since", "cursor", "build", "deployment", "service", "run", "limit"}
	return append([]route{
		{method: get, path: "/healthz", open: true, serve: (*server).health, about: "Liveness check. Returns 200 while the process is running."},
		{method: get, path: "/readyz", open: true, query: []string{paramFor}, serve: (*server).ready, about: "Readiness check for load balancers. Returns 200 if the node can serve user traffic, even without a leader. With for=writes, returns 200 only if the node is also connected to the leader and up to date."},
		{method: post, path: "/api/cluster/join", open: true, write: true, serve: (*server).join, about: "Adds a node to the cluster. Authenticated by the join token in the body."},

		{method: get, path: "/api/version", serve: (*server).version, about: "Returns the node's Kontiki version."},
		{method: get, path: "/api/openapi.json", serve: (*server).openapi, about: "Returns this OpenAPI document."},

		{method: get, path: "/api/projects", query: listParams, serve: (*server).listProjects, about: "Lists projects by name."},
		{method: post, path: "/api/projects", write: true, serve: (*server).createProject, about: "Creates a project."},
		{method: get, path: "/api/projects/:project", serve: (*server).getProject, about: "Gets a project."},
		{method: patch, path: "/api/projects/:project", write: true, serve: (*server).updateProject, about: "Updates a project's domains or metadata."},
		{method: del, path: "/api/projects/:project", write: true, serve: (*server).deleteProject, about: "Deletes a project and all its deployments."},
		{method: get, path: "/api/projects/:project/plan", query: plan, serve: (*server).plan, about: "Returns the plan for a deployment described by the query parameters. Changes nothing."},
		{method: post, path: "/api/projects/:project/plan", body: jsonBody, serve: (*server).planDeploy, about: "Returns the plan for a deployment request, including how it differs from the live deployment. Changes nothing."},
		{method: get, path: "/api/projects/:project/deployments", query: deployments, serve: (*server).listDeployments, about: "Lists a project's deployments, newest first. Older deployments come from the PostgreSQL mirror, if one is configured."},
		{method: get, path: "/api/projects/:project/chunks", serve: (*server).listChunks, about: "Lists the parts (chunks) of the project's recent uploads that the cluster already stores, so that a client can upload only what changed."},
		{method: post, path: "/api/projects/:project/deployments", write: true, query: deploy, serve: (*server).deploy, body: deployBodies, about: "Creates a deployment. The body is an archive, a JSON document (Deploy) that names a git repository or an image, or multipart/form-data with a deployment part (JSON) followed by an archive part."},
		{method: get, path: "/api/projects/:project/rollback", query: []string{"deployment", "variables"}, serve: (*server).planRollback, about: "Shows which deployment a rollback would restore, and what would change. Changes nothing."},
		{method: post, path: "/api/projects/:project/rollback", write: true, body: jsonBody, serve: (*server).rollback, about: "Redeploys an earlier deployment's build output and settings, without pulling or building. Exception: if the request applies new variables or promotes a preview, Compose and Procfile services are redeployed from their source."},
		{method: get, path: "/api/projects/:project/logs", stream: true, query: logs, serve: (*server).projectLogs, about: "Returns the project's container and deployment logs from all nodes, ordered by time. With follow=true, streams them."},

		{method: get, path: "/api/projects/:project/env", serve: (*server).getEnv, about: "Lists the names of the project's environment variables and the IDs of the keys that encrypt their values."},
		{method: patch, path: "/api/projects/:project/env", write: true, body: jsonBody, serve: (*server).changeEnv, about: "Sets and removes environment variables for future deployments."},
		{method: get, path: "/api/projects/:project/hook", serve: (*server).getHook, about: "Gets the project's webhook, without its secret."},
		{method: put, path: "/api/projects/:project/hook", write: true, body: jsonBody, serve: (*server).putHook, about: "Creates or replaces the project's webhook. The secret is returned only once."},
		{method: del, path: "/api/projects/:project/hook", write: true, serve: (*server).deleteHook, about: "Removes the project's webhook."},
		{method: put, path: "/api/projects/:project/maintenance", write: true, body: jsonBody, serve: (*server).putMaintenance, about: "Enables maintenance mode. The project's hosts return 503 on all nodes, except to visitors who use the bypass link."},
		{method: del, path: "/api/projects/:project/maintenance", write: true, serve: (*server).deleteMaintenance, about: "Disables maintenance mode."},
		{method: post, path: "/api/projects/:project/host-rights/grant", write: true, body: jsonBody, serve: (*server).grantHostRight, about: "Grants the project's containers a permission to access the host, such as docker-socket."},
		{method: post, path: "/api/projects/:project/host-rights/revoke", write: true, body: jsonBody, serve: (*server).revokeHostRight, about: "Revokes one of the project's permissions to access the host. The permission must not be in use."},
		{method: post, path: "/hooks/:project", open: true, write: true, body: hookBodies, serve: (*server).push, about: "Receives push and pull request events from GitHub, GitLab or Gitea, and push events from Azure DevOps. Authenticated by the webhook's signature or secret."},

		{method: get, path: "/api/deployments", query: append([]string{"project"}, deployments...), serve: (*server).listDeployments, about: "Lists deployments, newest first. Older deployments come from the PostgreSQL mirror, if one is configured."},
		{method: get, path: "/api/deployments/:id", serve: (*server).getDeployment, about: "Gets a deployment with its steps and timeline."},
		{method: post, path: "/api/deployments/:id/cancel", write: true, serve: (*server).cancel, about: "Cancels a queued or running deployment."},
		{method: get, path: "/api/deployments/:id/logs", serve: (*server).logs, about: "Returns the output of the deployment's steps."},
		{method: get, path: "/api/deployments/:id/events", stream: true, query: []string{"since"}, serve: (*server).deploymentEvents, about: "Streams a deployment's events until it finishes."},
		{method: get, path: "/api/events", stream: true, query: []string{"since", "project"}, serve: (*server).allEvents, about: "Streams the events of all deployments."},
	}, slices.Concat(s.clusterRoutes(), s.operationRoutes(), s.userRoutes(), s.ssoRoutes(), s.totpRoutes(), s.alertRoutes(), s.channelRoutes(), s.backupRoutes(), s.usageRoutes(), s.serviceRoutes(), s.volumeRoutes(), s.trashRoutes(), s.moveRoutes(), s.snapshotRoutes(), s.failoverRoutes(), s.importRoutes(), s.jobRoutes(), s.previewRoutes(), s.fenceRoutes(), s.execRoutes())...)
}

// clusterRoutes returns the routes for cluster administration.
func (s *server) clusterRoutes() []route {
	get, post, put, patch, del := http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete
	return []route{
		{method: get, path: "/api/cluster", serve: (*server).cluster, about: "Returns the cluster status as seen by this node."},
		{method: get, path: "/api/cluster/peers", serve: (*server).peers, about: "Lists the nodes."},
		{method: del, path: "/api/cluster/peers/:id", write: true, query: []string{paramReport, paramDiscard}, serve: (*server).removePeer, about: "Permanently removes a node from the cluster. Set report=true to list the node's containers and volumes in the response. If the node still stores volume data from a restored backup, you must set discard_kept_volumes=true."},
		{method: get, path: "/api/cluster/peers/:id/removal", serve: (*server).planRemoval, about: "Lists a node's containers and volumes. Removing the node deletes its containers and keeps its volumes. If the node is unreachable, returns the cleanup command to run on it."},
		{method: post, path: "/api/cluster/peers/:id/removals", write: true, serve: (*server).confirmRemovals, about: "Approves a paused cleanup of a node's unused containers, images and files. A cleanup is paused when it would remove an unusually large number of them."},
		{method: get, path: "/api/cluster/hashes", serve: (*server).hashes, about: "Checks that all nodes have the same cluster state, by comparing checksums at the same Raft log index."},
		{method: get, path: "/api/cluster/upgrade", serve: (*server).upgrade, about: "Returns the cluster's feature level and the progress of any rolling upgrade."},
		{method: post, path: "/api/cluster/upgrade", write: true, serve: (*server).finishUpgrade, about: "Finishes an upgrade by raising the cluster's feature level, which enables the new version's features. Every node must be reachable and support the new level. This cannot be undone."},
		{method: post, path: "/api/cluster/join-tokens", write: true, serve: (*server).createJoinToken, about: "Creates a single-use join token for a new node."},
		{method: get, path: "/api/cluster/settings", serve: (*server).getSettings, about: "Gets the cluster's settings."},
		{method: patch, path: "/api/cluster/settings", write: true, serve: (*server).updateSettings, about: "Updates cluster settings. Settings that are omitted from the request are unchanged."},

		{method: get, path: "/api/tokens", query: listParams, serve: (*server).listTokens, about: "Lists API tokens, without their secrets."},
		{method: post, path: "/api/tokens", write: true, serve: (*server).createToken, about: "Creates an API token. The secret is returned only once."},
		{method: del, path: "/api/tokens/:id", write: true, serve: (*server).revokeToken, about: "Permanently revokes an API token."},

		{method: get, path: "/api/repairs", query: append([]string{"node", "state", "project", "kind", "since"}, listParams...), serve: (*server).listRepairs, about: "Lists automatic repairs, newest first."},
		{method: get, path: "/api/audit", query: append(auditParams, listParams...), serve: (*server).listAudit, about: "Lists changes and denied requests, newest first. The who parameter filters by user, token or address. The action parameter filters by action (deployment.create) or prefix (deployment). Use format=csv or format=jsonl to export all matching records."},

		{method: get, path: "/api/credentials", query: listParams, serve: (*server).listCredentials, about: "Lists the credentials, without their secrets."},
		{method: get, path: "/api/credentials/:name", serve: (*server).getCredential, about: "Gets a credential, without its secret."},
		{method: put, path: "/api/credentials/:name", write: true, body: jsonBody, serve: (*server).putCredential, about: "Creates or replaces a credential."},
		{method: patch, path: "/api/credentials/:name", write: true, body: jsonBody, serve: (*server).allowCredential, about: "Sets which projects may use a credential."},
		{method: del, path: "/api/credentials/:name", write: true, serve: (*server).deleteCredential, about: "Removes a credential."},
		{method: get, path: "/api/certificates", query: listParams, serve: (*server).listCertificates, about: "Lists hosts with their HTTPS certificates, or the reason why a host has none."},
		{method: get, path: "/api/certificates/:name", serve: (*server).getCertificate, about: "Returns the HTTPS certificate of a host."},
		{method: put, path: "/api/certificates/:name", write: true, body: jsonBody, serve: (*server).putCertificate, about: "Uploads a certificate for a host or *.<domain>. Its chain, hosts, validity period and key are checked first."},
		{method: del, path: "/api/certificates/:name", write: true, serve: (*server).deleteCertificate, about: "Removes a certificate. A new one is ordered if a project still uses the host."},
		{method: post, path: "/api/backup", body: jsonBody, serve: (*server).createBackup, about: "Creates and downloads a backup of the cluster: a single file, encrypted for the recipients in the body."},
		{method: post, path: "/api/secrets/rotate", write: true, serve: (*server).rotateSecrets, about: "Creates a new encryption key and re-encrypts all secrets with it."},
		{method: get, path: "/api/authority", serve: (*server).getAuthority, about: "Returns the cluster's internal CA and the nodes that hold certificates from it."},
		{method: post, path: "/api/authority", write: true, serve: (*server).replaceAuthority, about: "Replaces the cluster's internal CA with a new one."},
		{method: get, path: "/api/gc", serve: (*server).garbage, about: "Lists the deployments, stored files (blobs) and orphaned resources that are due for garbage collection, with reasons."},
		{method: post, path: "/api/gc", write: true, serve: (*server).collect, about: "Runs garbage collection now."},
	}
}

// operationRoutes returns the routes for monitoring, reconciliation, draining and the mirror.
func (s *server) operationRoutes() []route {
	get, post, put := http.MethodGet, http.MethodPost, http.MethodPut
	return []route{
		{method: get, path: "/metrics", serve: (*server).metrics, about: "Returns this node's metrics in Prometheus format."},
		{method: get, path: "/api/monitoring/health", query: []string{paramStrict}, serve: (*server).monitoringHealth, about: "Returns the cluster's health (ok, degraded or critical) and the reasons. The status code is 200, or 503 if the health is critical and strict=true."},
		{method: get, path: "/api/monitoring/stats", serve: (*server).stats, about: "Returns cluster-wide statistics. Values that could not be obtained are null."},
		{method: post, path: "/api/monitoring/reconcile/trigger", write: true, query: []string{"dry_run"}, serve: (*server).trigger, about: "Checks all nodes against the desired state now, and repairs any differences. With dry_run=true, only reports what it would do."},
		{method: get, path: "/api/monitoring/deployments/stuck", serve: (*server).stuck, about: "Lists stuck deployments: those that have made no progress for too long."},
		{method: put, path: "/api/nodes/:id/log-level", write: true, body: jsonBody, serve: (*server).logLevel, about: "Sets a node's log level, for a given duration or until it restarts."},
		{method: get, path: "/api/cluster/peers/:id/impact", serve: (*server).nodeImpact, about: "Predicts what would happen to the quorum, services and volumes if the node failed now. Changes nothing."},
		{method: get, path: "/api/cluster/peers/:id/drain", serve: (*server).drainPlan, about: "Returns the deployments on a node and where a drain would move them. Changes nothing."},
		{method: post, path: "/api/cluster/peers/:id/drain", write: true, serve: (*server).drain, about: "Drains a node: starts its replicas on other nodes, then stops the replicas on the drained node."},
		{method: get, path: "/api/mirror", serve: (*server).mirrorStatus, about: "Returns the status of the PostgreSQL mirror, as reported by the leader."},
		{method: post, path: "/api/mirror/verify", write: true, serve: (*server).verifyMirror, about: "Compares the PostgreSQL mirror with the cluster state and repairs any differences."},
		{method: post, path: "/api/mirror/rebuild", write: true, serve: (*server).rebuildMirror, about: "Rebuilds the PostgreSQL mirror from the cluster state."},
		{method: post, path: "/api/mirror/forget", write: true, serve: (*server).forgetMirror, about: "Unregisters a PostgreSQL mirror that is no longer configured, so that the cluster stops retaining history for it."},
		{method: post, path: "/api/cluster/peers/:id/undrain", write: true, serve: (*server).undrain, about: "Resumes scheduling on a drained node."},
	}
}
