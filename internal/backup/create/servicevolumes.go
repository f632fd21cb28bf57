package create

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/volume"
)

// currentVolumes returns the source of a project's volume data. For named services, it omits a node's stale copy
// of a volume that is now on another node, because a restore looks up a service's data by volume name alone.
func currentVolumes(all Volumes, s *fsm.State, p *fsm.Project) Volumes {
	if !hasNamedServices(s, p) {
		return all
	}
	expected := s.ExpectedVolumes(p)
	names := map[string][]string{}
	for _, r := range p.Volumes {
		if slices.Contains(expected, r) || !slices.ContainsFunc(expected, func(e fsm.VolumeRecord) bool { return e.Name == r.Name }) {
			names[r.Node] = append(names[r.Node], r.Name)
		}
	}
	return selectedVolumes{all, names}
}

func hasNamedServices(s *fsm.State, p *fsm.Project) bool {
	return s.ActiveOf(p).ServiceNames() != nil || s.ActiveOf(p).HasAttached()
}

// selectedVolumes reads only some of a project's volumes.
type selectedVolumes struct {
	Volumes
	names map[string][]string // volume names by node ID
}

func (v selectedVolumes) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	source, _, err := v.Volumes.Open(ctx, node, project, progress)
	if err != nil {
		return nil, nil, err
	}
	r, w := io.Pipe()
	var found []string // set before the pipe is closed
	go func() {
		defer source.Close()
		archive := bufio.NewReader(source)
		_, err := archive.Peek(1)
		if errors.Is(err, io.EOF) { // the node has no volumes
			w.Close()
			return
		}
		if err == nil {
			found, err = volume.Select(w, archive, v.names[node])
		}
		if err == nil { // check for an error that the node reports only after the end of the archive
			_, err = io.Copy(io.Discard, archive)
		}
		w.CloseWithError(err)
	}()
	return r, func() []string { return found }, nil
}
