package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
)

// The names Kontiki gives to images, all of the cluster's own: an image has one for each deployment that needs it. One
// that was not here before Kontiki pulled or loaded it has another, by which it is known as Kontiki's to remove; one that
// was pulled has a name in place of the reference it was pulled by, which stays free for the machine's users.

// appRepository is where the project's images are.
func (e *Engine) appRepository(project string) string {
	return "kontiki/app-" + e.clusterMark() + "-" + project
}

// appTag is the name of a deployment's image.
func (e *Engine) appTag(project, deployment string) string {
	return e.appRepository(project) + ":" + tail(deployment, 10)
}

// pulledTag is the name of what was pulled last under that reference.
func (e *Engine) pulledTag(named engine.ImageName) string {
	sum := sha256.Sum256([]byte(named.String()))
	return "kontiki/pulled-" + e.clusterMark() + ":" + hex.EncodeToString(sum[:10])
}

// ownTag is the name of an image that Kontiki has brought here, by the ID that it has in the cluster.
func (e *Engine) ownTag(id string) string {
	hash := strings.TrimPrefix(id, "sha256:")
	return "kontiki/own-" + e.clusterMark() + ":" + hash[:min(20, len(hash))]
}

// foundTag is the name of an image that was here before Kontiki would bring it, by the ID that it has in the cluster. Earlier versions
// take it for one of pulledTag, and remove it like that.
func (e *Engine) foundTag(id string) string {
	_, hash, _ := strings.Cut(e.ownTag(id), ":")
	return "kontiki/pulled-" + e.clusterMark() + ":" + hash
}

// isOwn reports whether a name is one of ownTag.
func (e *Engine) isOwn(tag string) bool {
	return strings.HasPrefix(tag, "kontiki/own-"+e.clusterMark()+":")
}

// ours reports whether a name is one that this cluster gives.
func (e *Engine) ours(tag string) bool {
	for _, kind := range []string{"app-", "pulled-", "own-"} {
		rest, found := strings.CutPrefix(tag, "kontiki/"+kind+e.clusterMark())
		if found && (rest[0] == ':' || rest[0] == '-') {
			return true
		}
	}
	return false
}

// byDigest gives repository@digest of an image for that repository, "" when no registry is known to give it.
func byDigest(img image.InspectResponse, named engine.ImageName) string {
	var found []string
	for _, d := range img.RepoDigests {
		known, err := engine.ParseImageName(d)
		if err == nil && known.Repository() == named.Repository() {
			found = append(found, known.String())
		}
	}
	if len(found) == 0 {
		return ""
	}
	return slices.Min(found)
}
