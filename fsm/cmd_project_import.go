package fsm

import (
	"cmp"
	"slices"
	"strconv"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ProjectImport creates a project from its copy in a backup. The live deployment gets a new ID and has no replicas, so
// the leader places it as it does after the loss of its nodes. Services with unmanaged data are stopped; see HasUnmanagedData.
type ProjectImport struct {
	ID      string  `cbor:"id"` // ULID of the live deployment, chosen by the proposer
	Project Project `cbor:"project"`
	// Deployments are the live deployment, if there is one, followed by its children.
	Deployments []Deployment  `cbor:"deployments,omitempty"`
	Blobs       []Held        `cbor:"blobs,omitempty"`
	Data        []KeptVolumes `cbor:"data,omitempty"`
	// Snapshots is nil unless the project's snapshots were found in S3.
	Snapshots *SnapshotsImport `cbor:"snapshots,omitempty"`
	// Backup identifies the backup, so that only the same one can finish an interrupted restore.
	Backup string `cbor:"backup,omitempty"`
	// StoppedJobs names the jobs that were stopped individually.
	StoppedJobs []string `cbor:"stopped_jobs,omitempty" level:"9"`
	// Specs replaces the deployments' specs if it is not nil; see Compact.
	Specs *ImportedSpecs `cbor:"specs,omitempty" level:"9"`
}

// Kind implements Body.
func (ProjectImport) Kind() Kind { return "project.import" }

func init() {
	registerAt(Level8, true, applyProjectImport, func(b ProjectImport) string { return b.Project.Name })
}

// ExportProject returns a project and its live deployment without their history, or errs.NotFound.
func (s *State) ExportProject(name string) (b ProjectImport, err error) {
	p := s.Project(name)
	if p == nil {
		return b, notFound("project", name)
	}
	b.Project = *p
	b.Project.Volumes = s.CurrentVolumes(p)
	live := s.ActiveOf(p)
	// Keep only the changes to variables that the live deployment does not have yet.
	if b.Project.EnvChanged = map[string]EnvChange{}; live != nil {
		for _, name := range s.PendingEnv(p, live) {
			b.Project.EnvChanged[name] = p.EnvChanged[name]
		}
	}
	all := s.Workloads(live)
	if live != nil && live.IsParent() {
		all = slices.Insert(all, 0, live)
	}
	for _, d := range all {
		c := *d
		c.Spec, c.History = d.Keeping().Spec, History{}
		if s.imageIsPrivate(d) { // the deployments that say so are not exported
			c.PhaseMetadata = merge(c.PhaseMetadata, map[string]string{MetadataPrivateImage: "true"})
		}
		c.PhaseMetadata = s.withBuildRecords(d, c.PhaseMetadata)
		b.Deployments = append(b.Deployments, c)
	}
	for j := range s.JobsOf(name) {
		if j.Stopped {
			b.StoppedJobs = with(b.StoppedJobs, j.Spec.Name)
		}
	}
	return b, nil
}

// imageIsPrivate reports whether a project has built the image that d deploys by name, or needed a credential for it.
func (s *State) imageIsPrivate(d *Deployment) bool {
	if d.Source.Image == nil || d.Artifact == nil || d.Artifact.Image == nil {
		return false
	}
	image := d.Artifact.Image
	for other := range s.Deployments("") {
		if other.HasPrivateImage() && slices.ContainsFunc([]string{image.ID, image.Identity, image.Reference}, other.Artifact.Image.Is) {
			return true
		}
	}
	return false
}

// Stop makes b create the project stopped, so that no service or job runs. The jobs are stopped individually,
// so that starting only the database does not resume them. It has no effect on a site.
func (b *ProjectImport) Stop() {
	if len(b.Deployments) == 0 || !b.Deployments[0].HasContainers() {
		return
	}
	b.Project.Health.Status = HealthStopped
	for i := range b.Deployments {
		d := &b.Deployments[i]
		for _, j := range d.Spec.Jobs {
			b.StoppedJobs = with(b.StoppedJobs, j.Name)
		}
		if !d.IsParent() && !d.OneShot && !d.Stopped {
			if d.Stopped = true; len(d.Instances) > 0 {
				d.Targets = d.nodes()
			}
		}
	}
}

// OnlyDatabases returns the deployments that run b's attached databases without the application, as kontiki db add does before the first
// deployment, or nil if there are none. The databases have no other record.
func (b ProjectImport) OnlyDatabases() []Deployment {
	if len(b.Deployments) == 0 || !b.Deployments[0].HasAttached() {
		return nil
	}
	live := b.Deployments[0]
	parent := Deployment{ID: live.ID, Project: live.Project, Number: live.Number, Source: Source{Type: SourceNone}, Spec: DefaultSpec(),
		Members: slices.DeleteFunc(slices.Clone(live.Members), func(m Member) bool { return !m.Attached })}
	return append([]Deployment{parent}, slices.DeleteFunc(slices.Clone(b.Deployments), func(d Deployment) bool { return d.Attached == "" })...)
}

// Encode returns the CBOR encoding of b, which unlike JSON includes the secrets.
func (b ProjectImport) Encode() []byte { return encode(b) }

// DecodeProjectImport decodes the output of Encode.
func DecodeProjectImport(data []byte) (b ProjectImport, err error) {
	err = decode(data, &b)
	return b, err
}

// Digests returns the sorted digests of the blobs that the deployments refer to.
func (b ProjectImport) Digests() (out []string) {
	for i := range b.Deployments {
		for _, digest := range b.Deployments[i].digests() {
			if digest != "" {
				out = with(out, digest)
			}
		}
	}
	return out
}

// CheckProjectImport returns an error if the project or its deployments conflict with the cluster.
func (s *State) CheckProjectImport(b ProjectImport) error {
	p := b.Project
	if err := cmp.Or(CheckName("project", p.Name), CheckMetadata(p.Metadata)); err != nil {
		return err
	}
	if s.Project(p.Name) != nil {
		return errs.New(errs.Exists, "project %q already exists", p.Name).
			WithHint(s.restoreHint("delete the existing project first, or restore only its missing volumes: kontiki volume restore %s FILE",
				"delete the existing project first, or restore only its volumes: kontiki volume restore %s"), p.Name)
	}
	if node := s.RemovingProject(p.Name); node != "" {
		return errs.New(errs.Conflict, "node %s is still removing the data of the deleted project %q", node, p.Name).
			WithHint("try again when the removal has finished; to check its progress, run: kontiki repairs")
	}
	if !validRecords(p.Volumes) || p.LastSnapshot > maxSnapshotNumber || !b.validDeployments() {
		return errs.New(errs.BadCommand, "the backup of project %q is not valid", p.Name)
	}
	for i := range b.Deployments {
		d := &b.Deployments[i]
		if image := d.Source.Image; image != nil && image.Credential != "" && d.Artifact != nil && d.Artifact.Content == "" {
			if err := s.checkImage(p.Name, Image{Reference: image.Reference, Credential: image.Credential}); err != nil {
				return err
			}
		}
		if d.publishes() {
			if err := s.CheckPorts(p.Name, d.Spec.Network.Ports); err != nil {
				return err
			}
		}
	}
	return nil
}

// RemovingProject returns a ready node that has yet to remove the data of a deleted project, or "". Other nodes do not
// matter, because they get none of a restored project's volumes.
func (s *State) RemovingProject(project string) string {
	for n := range s.Nodes() {
		for r := range s.PendingRepairs(n.ID) {
			if r.Kind == RepairForget && r.Project == project && n.State == NodeReady {
				return n.ID
			}
		}
	}
	return ""
}

// validDeployments reports whether the deployments form one plain deployment, or one parent with its children.
func (b ProjectImport) validDeployments() bool {
	if len(b.Deployments) == 0 {
		return true
	}
	live, ids := &b.Deployments[0], map[string]bool{}
	for i := range b.Deployments {
		d := &b.Deployments[i]
		runs := d.Artifact != nil && (d.Artifact.Kind == ArtifactStatic || d.Artifact.Image != nil)
		if ids[d.ID] || d.IsChild() != (i > 0) || d.IsParent() && i > 0 || !d.IsParent() && !runs || !live.Includes(d) ||
			d.Attached != "" && (d.Source.Image == nil || len(d.Connections) != 1) {
			return false
		}
		ids[d.ID] = true
	}
	for i, m := range live.Members {
		if i > 0 && live.Members[i-1].Name >= m.Name || !m.OneShot && slices.ContainsFunc(m.Children(), func(id string) bool { return !ids[id] || id == live.ID }) {
			return false
		}
	}
	return live.Number > 0 && len(b.Deployments) <= 1+maxChildren
}

func (b ProjectImport) check(s *State) error {
	if err := cmp.Or(s.CheckProjectImport(b), checkNewID(s, b.ID)); err != nil {
		return err
	}
	if b.Snapshots != nil {
		if err := b.Snapshots.check(); err != nil {
			return err
		}
	}
	for _, digest := range b.Digests() {
		if !ValidDigest(digest) {
			return errs.New(errs.BadCommand, "invalid content digest %q", clip(digest))
		}
	}
	if len(b.Data) > maxKept || slices.ContainsFunc(b.Blobs, func(h Held) bool { return !ValidDigest(h.Digest) || h.Size < 0 }) ||
		slices.ContainsFunc(b.Data, func(k KeptVolumes) bool {
			return !ValidDigest(k.Digest) || k.Size <= 0 || len(k.Names) == 0 || k.From == "" || !s.staying(k.Holder)
		}) {
		return errs.New(errs.BadCommand, "the backup of project %q lists invalid blobs or volume data", b.Project.Name)
	}
	return nil
}

func applyProjectImport(t *tx, cmd Command, b ProjectImport) (any, error) {
	from := b.Project
	if err := b.expand(); err != nil {
		return nil, err
	}
	if err := b.check(t.state()); err != nil {
		return nil, err
	}
	if err := t.createProject(ProjectCreate{Name: from.Name, Domains: from.Domains, Metadata: from.Metadata}); err != nil {
		return nil, err
	}
	p := *t.state().Project(from.Name)
	p.Env, p.Hook, p.Maintenance, p.HostRights = from.Env, from.Hook, from.Maintenance, from.HostRights
	p.VolumeWriters, p.Recovered = from.VolumeWriters, t.has(feature.Trash)
	if t.has(feature.ImportedKey) { // the backup identifies the project's later snapshots by it
		p.SnapshotKey = from.SnapshotKey
	}
	p.DefaultSnapshots = p.DefaultSnapshots && from.DefaultSnapshots // an older project's `snapshots: off` was not recorded
	if v := from.Previews; v != nil {                                // the previews themselves are other projects, and return with their next commits
		p.Previews = new(v.withoutOpen())
		p.Previews.Enabled = v.Enabled && p.Hook != nil
	}
	p.NextNumber, p.LastSnapshot = max(from.NextNumber, 1), from.LastSnapshot
	if b.Snapshots != nil && b.Snapshots.More {
		p.UnfinishedRestore = b.Backup
	}
	p.EnvChanged = from.EnvChanged
	for name, change := range p.EnvChanged {
		change.Index = t.index
		p.EnvChanged[name] = change
	}
	for _, r := range from.Volumes {
		t.recordMissing(&p, r)
	}
	for _, k := range b.Data {
		k.From, k.Node, k.Done = t.restoredNode(k.From), "", false
		if t.state().staying(k.From) {
			k.Node = k.From
		}
		p.Kept = append(p.Kept, k)
	}
	for _, h := range b.Blobs {
		t.holds(h.Digest, h.Size, h.Nodes...)
	}
	if len(b.Deployments) > 0 {
		status := HealthStarting
		if from.Stopped() {
			status = HealthStopped
		}
		p.Active, p.NextNumber, p.Health = b.ID, max(p.NextNumber, b.Deployments[0].Number+1), Condition{}.withStatus(status, "", t.now)
		t.importDeployments(cmd, b)
	}
	put(t, tableProjects, &p, &p.Indexes)
	if p.Active != "" {
		t.syncJobs(t.state().Deployment(p.Active))
		t.setJobsStopped(p.Name, true, func(job string) bool { return slices.Contains(b.StoppedJobs, job) })
	}
	t.queueBackup(p.Name)
	if b.Snapshots != nil {
		b.Snapshots.Project = p.Name
		t.importSnapshots(*b.Snapshots)
	}
	// No backup has the data in a host path or driver volume, so an operator must check it before the service starts.
	stop := ProjectStop{Project: p.Name}
	for _, w := range t.state().ActiveWorkloads(&p) {
		if t.has(feature.UnmanagedImport) && w.HasUnmanagedData() {
			stop.Services = append(stop.Services, w.Service)
		}
	}
	if stop.Services == nil {
		return nil, nil
	}
	return applyProjectStop(t, cmd, stop)
}

// importDeployments stores the deployments under new IDs, so that nothing that is left of the originals is mistaken for
// theirs.
func (t *tx) importDeployments(cmd Command, b ProjectImport) {
	live := b.Deployments[0]
	ids := map[string]string{}
	var members []Member
	for _, m := range live.Members {
		old := m.Children()
		m.Deployment, m.Replicas = ChildID(b.ID, m.Name), nil
		for i := 1; i < len(old); i++ {
			m.Replicas = append(m.Replicas, ChildID(b.ID, m.Name+"#"+strconv.Itoa(i)))
		}
		for i, id := range m.Children() {
			ids[old[i]] = id
		}
		members = append(members, m)
	}
	for _, old := range b.Deployments {
		d := &Deployment{ID: b.ID, Project: b.Project.Name, Number: live.Number, Source: old.Source, Spec: old.Spec}
		d.Origin = Origin{Scaled: old.Scaled, Environment: old.Environment, Requested: old.Requested, SetBy: old.SetBy, ClusterWide: old.ClusterWide, VariableUse: old.VariableUse}
		d.Progress = Progress{Status: StatusActive, Phase: PhaseActive, PhaseProgress: PhaseActive.Progress(), PhaseUpdatedAt: t.now, Attempt: 1}
		d.Artifact, d.Stopped, d.Connections = old.Artifact, old.Stopped, old.Connections
		if t.has(feature.PrivateImages) && old.PhaseMetadata[MetadataPrivateImage] != "" {
			d.PhaseMetadata = map[string]string{MetadataPrivateImage: "true"}
		}
		if t.has(feature.ImportedOrigins) { // otherwise the next deployment takes the settings for those of the project file
			d.Inherits = old.Inherits
			for _, key := range []string{MetadataGenerated, MetadataComposeFiles} {
				if value := old.PhaseMetadata[key]; value != "" {
					d.PhaseMetadata = merge(d.PhaseMetadata, map[string]string{key: value})
				}
			}
		}
		d.Tasks.Imported = t.has(feature.CompletedWork) && !old.OneShot && len(old.Spec.Container.Release) > 0 && old.Tasks.Done >= t.state().TaskCount(&old)
		if t.has(feature.UnmanagedImport) && old.HasUnmanagedData() { // see UnmanagedDataNodes
			if d.Targets = old.nodes(); len(d.Targets) == 0 || old.Stopped {
				d.Targets = slices.Clone(old.Targets)
			}
			d.Targets = slices.DeleteFunc(d.Targets, func(node string) bool { return !t.state().staying(node) })
		}
		d.History = History{Actor: cmd.Actor, CreatedAt: t.now, StartedAt: t.now, FinishedAt: t.now, StartedIndex: t.index}
		if d.Members = members; old.IsChild() {
			d.ID = ids[old.ID]
			d.Membership = Membership{Parent: b.ID, Service: old.Service, OneShot: old.OneShot, Input: old.Input, Scale: old.Scale, Replica: old.Replica,
				Scheduling: old.Scheduling, TasksPending: old.TasksPending, Edits: old.Edits, OverlapRequested: old.OverlapRequested,
				Attached: old.Attached, Connections: old.Connections}
			switch {
			case d.OneShot:
				d.Status = StatusCompleted
			case d.Stopped:
				d.Health = t.stillStopped(old.Health)
			case old.Health.Finished() && t.has(feature.CompletedWork):
				d.Health = old.Health
			default:
				d.Health = d.Health.withStatus(HealthStarting, "", t.now)
			}
		}
		t.event(d, "", eventImported)
		put(t, tableDeployments, d, &d.Indexes)
	}
	if t.has(feature.ExplicitOverlap) {
		t.dropInferredOverlap(b.Project.Name)
	}
}

// stillStopped returns the health of a service that is imported stopped. It keeps the time of the stop; see StoppedSince. The project
// counts as stopped only now, because it may have run again after the backup.
func (t *tx) stillStopped(old Condition) Condition {
	since := t.now
	if t.has(feature.SafetySnapshots) && old.Status == HealthStopped && old.Since != 0 {
		since = min(since, old.Since)
	}
	return Condition{}.withStatus(HealthStopped, "", since)
}
