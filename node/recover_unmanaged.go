package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/fsm"
)

// UnmanagedService is a service that keeps its data in a host path or driver volume on a node that is being removed.
type UnmanagedService struct {
	Project string `json:"project"`
	Service string `json:"service,omitempty"`
	Node    string `json:"node"`
}

// Name returns the project and the service, as kontiki start accepts them.
func (u UnmanagedService) Name() string { return strings.TrimSpace(u.Project + " " + u.Service) }

// unmanagedServices returns the services that have such data on a node other than the kept ones, including stopped services.
func unmanagedServices(s *fsm.State, keep ...string) (out []UnmanagedService) {
	for p := range s.Projects("") {
		for _, w := range s.ActiveWorkloads(p) {
			for n := range s.Nodes() {
				stores := w.Serves(n.ID) || (w.Stopped || len(w.Instances) == 0) && slices.Contains(w.Targets, n.ID)
				if stores && !slices.Contains(keep, n.ID) && w.HasUnmanagedData() {
					out = append(out, UnmanagedService{p.Name, w.Service, n.ID})
				}
			}
		}
	}
	return out
}

// stopUnmanagedServices stops the unmanagedServices and returns them. Call it before the other nodes are removed, or the services
// start on a remaining node without their data. It cancels the moves and deployments in progress of their projects.
func stopUnmanagedServices(ctx context.Context, propose proposeFunc, state func() *fsm.State, self string, kept ...string) ([]UnmanagedService, error) {
	services := unmanagedServices(state(), append([]string{self}, kept...)...)
	for _, u := range services {
		for b := u.nextStopCommand(state()); b != nil; b = u.nextStopCommand(state()) {
			if _, err := propose(ctx, fsm.NewCommand(b, fsm.NodeActor(self))); err != nil {
				return nil, fmt.Errorf("failed to stop %s: %w", u.Name(), err)
			}
		}
	}
	return services, nil
}

// nextStopCommand returns the next command that is required to stop the service, or nil. The commands cannot be listed in advance,
// because a canceled move queues a deployment.
func (u UnmanagedService) nextStopCommand(s *fsm.State) fsm.Body {
	p := s.Project(u.Project)
	if p.Restore.Moving() {
		return fsm.MoveCancel{Project: p.Name}
	}
	for d := range s.DeploymentsOf(p.Name, 0) {
		if !d.Preview && !d.Status.Terminal() {
			return fsm.DeploymentCancel{ID: d.ID}
		}
	}
	if w := s.Workload(s.ActiveOf(p), u.Service); w != nil && !w.Stopped {
		return fsm.ProjectStop{Project: p.Name, Services: []string{u.Service}}
	}
	return nil
}
