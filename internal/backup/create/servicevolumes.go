package create

import (
	"bufio"
	"context"
	"errors"
	"io"

	"kontiki/fsm"
	"kontiki/internal/volume"
)

// currentVolumes returns the source of a project's volume data on a node. It omits the node's stale copy of a volume that is
// now on another node, because a restore looks up data by volume name. A single container's own node is read in full, because
// the volumes of older images may have no record.
func currentVolumes(all Volumes, s *fsm.State, p *fsm.Project, node string) Volumes {
	expected := s.ExpectedVolumes(p)
	var names []string
	for _, r := range expected {
		if r.Node == node {
			names = append(names, r.Name)
		}
	}
	if !hasNamedServices(s, p) && (len(names) > 0 || len(expected) == 0) {
		return all
	}
	for _, r := range s.CurrentVolumes(p) {
		if r.Node == node && !hasName(expected, r.Name) {
			names = append(names, r.Name)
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
	names []string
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
			found, err = volume.Select(w, archive, v.names)
		}
		if err == nil { // check for an error that the node reports only after the end of the archive
			_, err = io.Copy(io.Discard, archive)
		}
		w.CloseWithError(err)
	}()
	return r, func() []string { return found }, nil
}
