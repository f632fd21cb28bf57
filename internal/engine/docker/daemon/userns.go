package daemon

import (
	"archive/tar"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/system"
)

// remappedIDs is the default size of a range of subordinate IDs. The engine does not report the actual size.
const remappedIDs = 1 << 16

// IDMap translates the owners in an archive from CopyFromContainer, which are the host's IDs, to those inside the container. They
// differ with userns-remap. CopyToContainer needs no translation. It does not apply to a container in the host's user namespace.
type IDMap struct {
	remapped bool
	uid, gid int // the host's IDs of the container's root
}

// IDMap returns the engine's ID mapping. It is not cached, because it can change when the engine restarts.
func (cli *Client) IDMap(ctx context.Context) (IDMap, error) {
	info, err := Query(ctx, cli, "query the Docker engine's user namespace", cli.API.Info)
	return idMapOf(info), err
}

func idMapOf(info system.Info) (m IDMap) {
	m.remapped = slices.Contains(info.SecurityOptions, "name=userns")
	// With another name, the host's IDs are out of range, so the files belong to root.
	_, _ = fmt.Sscanf(path.Base(info.DockerRootDir), "%d.%d", &m.uid, &m.gid)
	return m
}

// Owner returns the IDs that an entry has inside the container. An ID outside the range becomes 0, because a helper could not set it.
func (m IDMap) Owner(h *tar.Header) (uid, gid int) {
	if !m.remapped {
		return h.Uid, h.Gid
	}
	inside := func(id int) int {
		if id < 0 || id >= remappedIDs {
			return 0
		}
		return id
	}
	return inside(h.Uid - m.uid), inside(h.Gid - m.gid)
}
