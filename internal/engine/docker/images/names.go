package images

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// Kontiki's image tags are specific to the cluster. An image has one tag per deployment that needs it. An image that
// Kontiki pulled or loaded also has an ownership tag, which allows Kontiki to remove it. A pulled image gets a Kontiki
// tag instead of its original tag, so that tags created by other users of the machine never change.

// appRepository returns the repository of the project's images.
func (st *Store) appRepository(project string) string {
	return "kontiki/app-" + st.ClusterMark() + "-" + project
}

// projectImages lists the images that are tagged for the project's deployments. project may be "*".
func (st *Store) projectImages(ctx context.Context, project string) ([]image.Summary, error) {
	return st.ListImages(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", st.appRepository(project)))})
}

// AppTag returns the tag of a deployment's image.
func (st *Store) AppTag(project, deployment string) string {
	return st.appRepository(project) + ":" + daemon.Suffix(deployment, 10)
}

// PulledTag returns Kontiki's tag for the image that was last pulled under the given name.
func (st *Store) PulledTag(named engine.ImageName) string {
	sum := sha256.Sum256([]byte(named.String()))
	return "kontiki/pulled-" + st.ClusterMark() + ":" + hex.EncodeToString(sum[:10])
}

// OwnTag returns the ownership tag for an image that Kontiki pulled or loaded. id is the image's cluster-wide ID.
func (st *Store) OwnTag(id string) string {
	hash := strings.TrimPrefix(id, "sha256:")
	return "kontiki/own-" + st.ClusterMark() + ":" + hash[:min(20, len(hash))]
}

// foundTag returns the tag for an image that was already on the engine. id is the image's cluster-wide ID. Earlier
// Kontiki versions treat this tag as a PulledTag and remove it in the same way.
func (st *Store) foundTag(id string) string {
	_, hash, _ := strings.Cut(st.OwnTag(id), ":")
	return "kontiki/pulled-" + st.ClusterMark() + ":" + hash
}

// isOwn reports whether a tag is an OwnTag.
func (st *Store) isOwn(tag string) bool {
	return strings.HasPrefix(tag, "kontiki/own-"+st.ClusterMark()+":")
}

// OwnsTag reports whether this cluster created the tag.
func (st *Store) OwnsTag(tag string) bool {
	for _, kind := range []string{"app-", "pulled-", "own-"} {
		rest, found := strings.CutPrefix(tag, "kontiki/"+kind+st.ClusterMark())
		if found && (rest[0] == ':' || rest[0] == '-') {
			return true
		}
	}
	return false
}

// byDigest returns the image's repository@digest reference in the repository of named, or "" if the image has no
// registry digest in that repository.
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
