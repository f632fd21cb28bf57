package httpapi

import (
	"net/http"
	"slices"

	"kontiki/api"
)

// The media types of bodies.
var (
	jsonBody     = []string{api.ContentTypeJSON}
	deployBodies = append([]string{api.ContentTypeJSON, typeMultipart}, archiveTypes...)
	hookBodies   = []string{api.ContentTypeJSON, "application/x-www-form-urlencoded"}
)

var listParams = []string{"limit", "cursor"}

// routes is the whole API. The OpenAPI document is made of the same table.
func (s *server) routes() []route {
	get, post, put, patch, del := http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete
	deployments := append([]string{"status", "phase", paramBefore}, listParams...)
	health := []string{"health_path", "health_interval", "health_timeout", "health_retries", "health_start_period"}
	deploy := append([]string{"create", "replicas", "label", "preview", "environment"}, health...)
	plan := append([]string{"create", "replicas", "preview", "source", "kind", "exclusive", "unread", "image_volumes"}, health...)
	logs := []string{"follow", "since", "cursor", "build", "deployment", "limit"}
	return append([]route{
		{method: get, path: "/healthz", open: true, serve: (*server).health, about: "Answers while the process lives."},
		{method: get, path: "/readyz", open: true, query: []string{paramFor}, serve: (*server).ready, about: "For load balancers: answers 200 when the node serves users, also without a leader; with for=writes when it knows a leader and keeps up with it."},
		{method: post, path: "/api/cluster/join", open: true, write: true, serve: (*server).join, about: "Admits a node; authorised by the join token in the body."},

		{method: get, path: "/api/version", serve: (*server).version, about: "The node's version."},
		{method: get, path: "/api/openapi.json", serve: (*server).openapi, about: "This document."},

		{method: get, path: "/api/projects", query: listParams, serve: (*server).listProjects, about: "Lists projects by name."},
		{method: post, path: "/api/projects", write: true, serve: (*server).createProject, about: "Makes a project."},
		{method: get, path: "/api/projects/:project", serve: (*server).getProject, about: "Gets a project."},
		{method: patch, path: "/api/projects/:project", write: true, serve: (*server).updateProject, about: "Changes a project's domains or metadata."},
		{method: del, path: "/api/projects/:project", write: true, serve: (*server).deleteProject, about: "Removes a project with all its deployments."},
		{method: get, path: "/api/projects/:project/plan", query: plan, serve: (*server).plan, about: "Says what a deployment would do if it were made now."},
		{method: post, path: "/api/projects/:project/plan", body: jsonBody, serve: (*server).planDeploy, about: "Returns the plan of a deployment request, with its differences from the live deployment. Changes nothing."},
		{method: get, path: "/api/projects/:project/deployments", query: deployments, serve: (*server).listDeployments, about: "Lists a project's deployments, newest first; those that the cluster no longer keeps come from the mirror, when there is one."},
		{method: post, path: "/api/projects/:project/deployments", write: true, query: deploy, serve: (*server).deploy, body: deployBodies, about: "Deploys the archive in the body, the git repository or the image that a JSON body names (Deploy), or as multipart/form-data the part archive as the part deployment before it says."},
		{method: get, path: "/api/projects/:project/rollback", query: []string{"deployment", "variables"}, serve: (*server).planRollback, about: "Says what a rollback would go back to, and what it would do if it were ordered now."},
		{method: post, path: "/api/projects/:project/rollback", write: true, body: jsonBody, serve: (*server).rollback, about: "Deploys an earlier deployment's artifact and spec again, without pulling or building."},
		{method: get, path: "/api/projects/:project/logs", stream: true, query: logs, serve: (*server).projectLogs, about: "Gets what the project's containers and its deployments' steps have written, of all nodes by time; streams it with follow=true."},

		{method: get, path: "/api/projects/:project/env", serve: (*server).getEnv, about: "Lists the names of the project's environment variables, and the keys their values are sealed with."},
		{method: patch, path: "/api/projects/:project/env", write: true, body: jsonBody, serve: (*server).changeEnv, about: "Sets and removes environment variables of the deployments to come."},
		{method: get, path: "/api/projects/:project/hook", serve: (*server).getHook, about: "Gets the project's webhook, without its secret."},
		{method: put, path: "/api/projects/:project/hook", write: true, body: jsonBody, serve: (*server).putHook, about: "Sets the project's webhook; its secret is shown this once."},
		{method: del, path: "/api/projects/:project/hook", write: true, serve: (*server).deleteHook, about: "Removes the project's webhook."},
		{method: put, path: "/api/projects/:project/maintenance", write: true, body: jsonBody, serve: (*server).putMaintenance, about: "Begins a project's maintenance: its hosts answer 503 on all nodes, except to those who have the pass."},
		{method: del, path: "/api/projects/:project/maintenance", write: true, serve: (*server).deleteMaintenance, about: "Ends a project's maintenance."},
		{method: post, path: "/hooks/:project", open: true, write: true, body: hookBodies, serve: (*server).push, about: "Takes a push from GitHub, GitLab, Gitea or Azure DevOps; authorised by its signature, or by the secret in it."},

		{method: get, path: "/api/deployments", query: append([]string{"project"}, deployments...), serve: (*server).listDeployments, about: "Lists deployments, newest first; those that the cluster no longer keeps come from the mirror, when there is one."},
		{method: get, path: "/api/deployments/:id", serve: (*server).getDeployment, about: "Gets a deployment with its steps and timeline."},
		{method: post, path: "/api/deployments/:id/cancel", write: true, serve: (*server).cancel, about: "Ends a queued or running deployment."},
		{method: get, path: "/api/deployments/:id/logs", serve: (*server).logs, about: "Gets what the deployment's steps have written."},
		{method: get, path: "/api/deployments/:id/events", stream: true, query: []string{"since"}, serve: (*server).deploymentEvents, about: "Streams what happens to a deployment until its end."},
		{method: get, path: "/api/events", stream: true, query: []string{"since", "project"}, serve: (*server).allEvents, about: "Streams what happens to deployments."},
	}, slices.Concat(s.clusterRoutes(), s.keepingRoutes(), s.peopleRoutes(), s.alertRoutes(), s.channelRoutes(), s.backupRoutes(), s.usageRoutes(), s.volumeRoutes(), s.fenceRoutes())...)
}

// clusterRoutes are those about the cluster itself.
func (s *server) clusterRoutes() []route {
	get, post, put, patch, del := http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete
	return []route{
		{method: get, path: "/api/cluster", serve: (*server).cluster, about: "How the cluster is, as this node sees it."},
		{method: get, path: "/api/cluster/peers", serve: (*server).peers, about: "Lists the nodes."},
		{method: del, path: "/api/cluster/peers/:id", write: true, query: []string{paramReport, paramDiscard}, serve: (*server).removePeer, about: "Takes a node out of the cluster for good. With report=true it answers what GET …/removal does, in place of nothing. A node that keeps data of volumes since a restore is refused, unless discard_kept_volumes=true gives them up."},
		{method: get, path: "/api/cluster/peers/:id/removal", serve: (*server).planRemoval, about: "Says what a node has on its engine: it takes its containers down when it is removed, and its volumes stay. Of one that cannot be asked it names the command that does it there."},
		{method: post, path: "/api/cluster/peers/:id/removals", write: true, serve: (*server).confirmRemovals, about: "Confirms the removals that are held back for a node."},
		{method: get, path: "/api/cluster/hashes", serve: (*server).hashes, about: "Compares the nodes' states at one log index."},
		{method: get, path: "/api/cluster/upgrade", serve: (*server).upgrade, about: "Says at which level the cluster is, and how far its nodes are with a version that follows a higher one."},
		{method: post, path: "/api/cluster/upgrade", write: true, serve: (*server).finishUpgrade, about: "Takes the cluster to the next level now, when every node answers and follows it. That cannot be taken back."},
		{method: post, path: "/api/cluster/join-tokens", write: true, serve: (*server).createJoinToken, about: "Makes a token that admits one node, once."},
		{method: get, path: "/api/cluster/settings", serve: (*server).getSettings, about: "Gets the cluster's settings."},
		{method: patch, path: "/api/cluster/settings", write: true, serve: (*server).updateSettings, about: "Changes some of the cluster's settings."},

		{method: get, path: "/api/tokens", query: listParams, serve: (*server).listTokens, about: "Lists API tokens, without their secrets."},
		{method: post, path: "/api/tokens", write: true, serve: (*server).createToken, about: "Makes an API token; its secret is shown this once."},
		{method: del, path: "/api/tokens/:id", write: true, serve: (*server).revokeToken, about: "Ends an API token for good."},

		{method: get, path: "/api/repairs", query: append([]string{"node", "state", "project", "kind", "since"}, listParams...), serve: (*server).listRepairs, about: "Lists repairs, newest first."},
		{method: get, path: "/api/audit", query: append(auditParams, listParams...), serve: (*server).listAudit, about: "Lists what was changed and what was refused, newest first. who is a person, a token or an address, action a kind such as deployment.create or deployment; with format=csv or format=jsonl all comes at once."},

		{method: get, path: "/api/credentials", query: listParams, serve: (*server).listCredentials, about: "Lists the credentials, without their secrets."},
		{method: get, path: "/api/credentials/:name", serve: (*server).getCredential, about: "Gets a credential, without its secret."},
		{method: put, path: "/api/credentials/:name", write: true, body: jsonBody, serve: (*server).putCredential, about: "Stores a credential, or replaces it."},
		{method: patch, path: "/api/credentials/:name", write: true, body: jsonBody, serve: (*server).allowCredential, about: "Says which projects may use a credential."},
		{method: del, path: "/api/credentials/:name", write: true, serve: (*server).deleteCredential, about: "Removes a credential."},
		{method: get, path: "/api/certificates", query: listParams, serve: (*server).listCertificates, about: "Lists what each host is served with over HTTPS, by host, and why one has no certificate."},
		{method: get, path: "/api/certificates/:name", serve: (*server).getCertificate, about: "Says what a host is served with over HTTPS."},
		{method: put, path: "/api/certificates/:name", write: true, body: jsonBody, serve: (*server).putCertificate, about: "Stores a certificate of your own for a host or *.<domain>, after checking its chain, hosts, dates and key."},
		{method: del, path: "/api/certificates/:name", write: true, serve: (*server).deleteCertificate, about: "Removes a certificate; another one is ordered if the host is still a project's."},
		{method: post, path: "/api/backup", body: jsonBody, serve: (*server).makeBackup, about: "Makes a backup of the cluster and answers with it: one file, encrypted for those that the body names."},
		{method: post, path: "/api/secrets/rotate", write: true, serve: (*server).rotateSecrets, about: "Makes a new key and seals everything anew with it."},
		{method: get, path: "/api/authority", serve: (*server).getAuthority, about: "Tells of the cluster's own certificate authority, and which nodes have certificates of it."},
		{method: post, path: "/api/authority", write: true, serve: (*server).replaceAuthority, about: "Makes a new certificate authority, and gives up the old one."},
		{method: get, path: "/api/gc", serve: (*server).garbage, about: "Says what retention would collect now, and why, and what else the leader is to remove."},
		{method: post, path: "/api/gc", write: true, serve: (*server).collect, about: "Collects now what retention would."},
	}
}

// keepingRoutes are those about the cluster's being as it was committed.
func (s *server) keepingRoutes() []route {
	get, post, put := http.MethodGet, http.MethodPost, http.MethodPut
	return []route{
		{method: get, path: "/metrics", serve: (*server).metrics, about: "This node's metrics, in Prometheus' format."},
		{method: get, path: "/api/monitoring/health", query: []string{paramStrict}, serve: (*server).monitoringHealth, about: "Says whether the cluster is ok, degraded or critical, and why. Answers 200 with any word, and 503 with critical when strict=true."},
		{method: get, path: "/api/monitoring/stats", serve: (*server).stats, about: "Numbers of the whole cluster; what nobody could be asked for is null."},
		{method: post, path: "/api/monitoring/reconcile/trigger", write: true, query: []string{"dry_run"}, serve: (*server).trigger, about: "Makes the leader compare everything the nodes have with what is committed, now; with dry_run=true it only says what it would order."},
		{method: get, path: "/api/monitoring/deployments/stuck", serve: (*server).stuck, about: "Lists the deployments that are stuck now, as the leader sees them."},
		{method: put, path: "/api/nodes/:id/log-level", write: true, body: jsonBody, serve: (*server).logLevel, about: "Changes what a node logs, for a while or until it is started again."},
		{method: get, path: "/api/cluster/peers/:id/drain", serve: (*server).drainPlan, about: "Says what a node serves and where that would go if the node were drained."},
		{method: post, path: "/api/cluster/peers/:id/drain", write: true, serve: (*server).drain, about: "Has a node serve nothing: its replicas are placed elsewhere first, then stop there."},
		{method: get, path: "/api/mirror", serve: (*server).mirrorStatus, about: "How the mirror in Postgres is, by the leader's account."},
		{method: post, path: "/api/mirror/verify", write: true, serve: (*server).verifyMirror, about: "Compares everything in the mirror with the state, now, and mends what differs."},
		{method: post, path: "/api/mirror/rebuild", write: true, serve: (*server).rebuildMirror, about: "Writes everything in the mirror anew, from the state."},
		{method: post, path: "/api/mirror/forget", write: true, serve: (*server).forgetMirror, about: "Says that there is no mirror any more: history waits for it no longer."},
		{method: post, path: "/api/cluster/peers/:id/undrain", write: true, serve: (*server).undrain, about: "Gives a node work again."},
	}
}
