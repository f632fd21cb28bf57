package node

import (
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/engine"
	"kontiki/internal/reconcile"
	"kontiki/internal/source"
)

// apiApps is what the API needs for sources that are not uploaded, for containers and for secrets.
func (n *Node) apiApps() httpapi.Apps {
	return httpapi.Apps{Secrets: n.secrets, ProjectLogs: n.logs, Channels: n.notify, Fingerprint: n.Fingerprint,
		NormalizeImage: engine.NormalizeImage, CheckGit: checkGit, Collectable: reconcile.Collectable,
		Unneeded: reconcile.Unneeded, Obtainable: n.obtainable}
}

// checkGit refuses what must not be cloned under the cluster's rules.
func checkGit(url, ref string, rules fsm.SourceRules) (string, error) {
	return source.PlainURL(url), source.CheckGit(url, ref, source.GitRules{Local: rules.Local, Private: rules.Private})
}
