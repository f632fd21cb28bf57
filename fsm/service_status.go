package fsm

import (
	"slices"
	"strings"
)

// ServiceStatus describes one child of a parent in API responses.
type ServiceStatus struct {
	Name       string `json:"name"`
	Replica    int    `json:"replica,omitempty"` // replica index, from 0
	Deployment string `json:"deployment"`        // ID of the child
	// Number is the number of the deployment that created the child. It is lower than the parent's number if the service was
	// unchanged and kept its child from an earlier deployment.
	Number          uint64             `json:"number"`
	OneShot         bool               `json:"one_shot,omitempty"`
	Job             bool               `json:"job,omitempty"`      // the child prepares the image of a job; OneShot is set too
	Attached        DatabaseEngine     `json:"attached,omitempty"` // see Membership
	Image           string             `json:"image,omitempty"`    // "" if the image is built from the source
	Routes          []Route            `json:"routes,omitempty"`
	Passthrough     []PassthroughRoute `json:"passthrough,omitempty"`
	Volumes         []Volume           `json:"volumes,omitempty"`
	Global          bool               `json:"global,omitempty"` // the service runs on every eligible node
	Status          Status             `json:"status"`
	Phase           Phase              `json:"phase"`
	WaitingFor      string             `json:"waiting_for,omitempty"`
	Health          Condition          `json:"health,omitzero"`
	Instances       []Instance         `json:"instances,omitempty"`
	PlacementReason string             `json:"placement_reason,omitempty"`
	Postgres        PostgresMode       `json:"postgres,omitempty"`
	// Primary is the node of a replicated database's primary, or "" while it has none.
	Primary string `json:"primary,omitempty"`
}

// WithServices returns a deployment as the API shows it. For a parent it returns a copy with Services filled in. The copy
// also has the artifact and instances of the main service, so that clients that predate services see it as a deployment of
// that service. For a queued deployment that waits for a repair, it returns a copy with WaitingFor.
func (s *State) WithServices(d *Deployment) *Deployment {
	if waitingFor := s.queuedFor(d); waitingFor != "" {
		d = d.clone()
		d.WaitingFor = waitingFor
	}
	if !d.IsParent() {
		return d
	}
	c, main := *d, d.mainService()
	c.Reverting = s.revertsOf(d)
	for _, w := range s.Workloads(d) {
		status := w.serviceStatus()
		status.Routes, status.Passthrough = d.Member(w.Service).Routes, s.passthroughRoutes(d, w.Service)
		status.Postgres = w.Spec.Container.Postgres
		if g := s.GroupOf(w); g != nil && g.Routed() != nil && w.Live() {
			status.Primary = g.PrimaryNode()
		}
		c.Services = append(c.Services, status)
		for _, key := range append([]string{MetadataSnapshot, MetadataConversion}, stepWarnings...) {
			text, earlier := w.PhaseMetadata[key], c.PhaseMetadata[key]
			if text == "" || w.Number != d.Number || strings.Contains(earlier, text) {
				continue
			}
			if earlier != "" && key != MetadataSnapshot {
				text = earlier + "; service " + w.Service + ": " + text
			}
			c.PhaseMetadata = merge(c.PhaseMetadata, map[string]string{key: text})
		}
		if w.Service != main {
			continue
		}
		c.Artifact, c.Spec.Replicas = w.Artifact, w.Spec.Replicas
		if n := 1 + len(d.Member(main).Replicas); n > 1 {
			c.Spec.Replicas = Replicas(n)
		}
		if w.Status == d.Status { // if the statuses differ, another parent now owns the child and its instances
			c.Instances, c.WantedAt = append(c.Instances, w.Instances...), max(c.WantedAt, w.WantedAt)
		}
	}
	return &c
}

// mainService returns the name of the service with the catch-all route. If there is none, it returns the first service with
// any route, or else the first service that is not a one-shot service.
func (d *Deployment) mainService() string {
	for _, is := range []func(Member) bool{
		func(m Member) bool { return slices.Contains(m.Routes, Route{}) },
		func(m Member) bool { return len(m.Routes) > 0 },
		func(m Member) bool { return !m.OneShot && !m.Attached },
		func(m Member) bool { return !m.OneShot },
	} {
		if i := slices.IndexFunc(d.Members, is); i >= 0 {
			return d.Members[i].Name
		}
	}
	return ""
}

// NumberedIn is like DeploymentsIn, but yields parent deployments instead of their children. Plain deployments come
// first.
func (s *State) NumberedIn(status Status) func(yield func(*Deployment) bool) {
	return func(yield func(*Deployment) bool) {
		for d := range Numbered(s.DeploymentsIn(status)) {
			if !yield(d) {
				return
			}
		}
		s.ParentsIn(status)(yield)
	}
}

// HasContainers reports whether the deployment, or its services, run containers.
func (d *Deployment) HasContainers() bool { return d.IsImage() || d.IsParent() }
