package node

import (
	"kontiki/httpapi"
	"kontiki/internal/build"
	"kontiki/internal/engine"
	"kontiki/internal/reconcile"
)

// apiApps returns the API's dependencies for git and image sources, containers and secrets.
func (n *Node) apiApps() httpapi.Apps {
	return httpapi.Apps{Secrets: n.secrets, ProjectLogs: n.logs, Channels: n.notify, Fingerprint: n.Fingerprint,
		NormalizeImage: engine.NormalizeImage, CheckGit: build.CheckGit, Collectable: reconcile.Collectable,
		Unneeded: reconcile.Unneeded, Obtainable: n.images.CheckAvailable}
}
