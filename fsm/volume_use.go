package fsm

// VolumeUse is one mount of a project's volume.
type VolumeUse struct {
	Volume
	Service string         `json:"service,omitempty"` // "" for a single container
	Kind    VolumeUserKind `json:"kind"`
	// IfExists marks a source folder, which is mounted as this volume only if the project already has the volume. It is
	// set by clients, which do not know the project's volumes.
	IfExists bool `json:"if_exists,omitempty"`
	// Postgres is the mode of a service that runs supervised PostgreSQL.
	Postgres PostgresMode `json:"postgres,omitempty"`
}

// VolumeUserKind is the kind of container that mounts a volume.
type VolumeUserKind string

// The values of VolumeUserKind.
const (
	UsedByService VolumeUserKind = "service"
	UsedByOneShot VolumeUserKind = "one-shot service"
	UsedByJob     VolumeUserKind = "job"
)

// VolumeUses lists the volumes that d mounts, including those for its images' VOLUME paths, with the services, one-shot
// services and jobs that use them. The list is sorted by service and path. d may be nil.
func (s *State) VolumeUses(d *Deployment) (uses []VolumeUse) {
	for _, w := range s.Workloads(d) {
		if w.Replica == 0 {
			uses = append(uses, Service{Name: w.Service, OneShot: w.OneShot, Spec: w.Keeping().Spec}.VolumeUses()...)
		}
	}
	return uses
}

// VolumeUses lists the volumes in the service's spec.
func (s Service) VolumeUses() (uses []VolumeUse) {
	kind := UsedByService
	if s.OneShot && len(s.Spec.Jobs) > 0 {
		kind = UsedByJob
	} else if s.OneShot {
		kind = UsedByOneShot
	}
	for _, v := range s.Spec.Container.Volumes {
		uses = append(uses, VolumeUse{Volume: v, Service: s.Name, Kind: kind, Postgres: s.Spec.Container.Postgres})
	}
	return uses
}
