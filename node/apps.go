package node

import (
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/engine"
	"kontiki/internal/reconcile"
	"kontiki/internal/source"
)

// apiApps returns the API's dependencies for git and image sources, containers and secrets.
func (n *Node) apiApps() httpapi.Apps {
	return httpapi.Apps{Secrets: n.secrets, ProjectLogs: n.logs, Channels: n.notify, Fingerprint: n.Fingerprint,
		NormalizeImage: engine.NormalizeImage, CheckGit: checkGit, Collectable: reconcile.Collectable,
		Unneeded: reconcile.Unneeded, Obtainable: n.obtainable}
}

// checkGit validates a repository against the cluster's source rules and returns the URL to store.
func checkGit(url, ref string, rules fsm.SourceRules) (string, error) {
	return source.PlainURL(url), source.CheckGit(url, ref, source.GitRules{Local: rules.Local, Private: rules.Private})
}
