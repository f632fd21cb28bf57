package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ProjectCreate adds a project.
type ProjectCreate struct {
	Name     string            `cbor:"name"`
	Domains  []string          `cbor:"domains,omitempty"`
	Metadata map[string]string `cbor:"metadata,omitempty"`
}

// Needs implements Demanding.
func (b ProjectCreate) Needs() Level { return levelOfDomains(b.Domains) }

// Kind implements Body.
func (ProjectCreate) Kind() Kind { return "project.create" }

// ProjectUpdate changes a project's domains and metadata. Nil fields are left unchanged. Metadata is merged, and an
// empty value removes its key.
type ProjectUpdate struct {
	Name     string            `cbor:"name"`
	Domains  *[]string         `cbor:"domains,omitempty"`
	Metadata map[string]string `cbor:"metadata,omitempty"`
	// AddDomains and RemoveDomains change single domains, so that concurrent changes do not undo each other.
	AddDomains    []string `cbor:"add_domains,omitempty" level:"9"`
	RemoveDomains []string `cbor:"remove_domains,omitempty" level:"9"`
}

func (b ProjectUpdate) changesDomains() bool {
	return b.Domains != nil || len(b.AddDomains)+len(b.RemoveDomains) > 0
}

// DomainsOf returns the domains that the project has after the update, in any order.
func (b ProjectUpdate) DomainsOf(p *Project) []string {
	domains := *cmp.Or(b.Domains, &p.Domains)
	if len(b.AddDomains)+len(b.RemoveDomains) == 0 {
		return domains
	}
	return missingFrom(b.RemoveDomains, slices.Concat(domains, missingFrom(domains, b.AddDomains)))
}

// Needs implements Demanding.
func (b ProjectUpdate) Needs() Level {
	if b.Domains == nil {
		return 0
	}
	return levelOfDomains(*b.Domains)
}

// Kind implements Body.
func (ProjectUpdate) Kind() Kind { return "project.update" }

// ProjectDelete deletes a project with all of its deployments and pull request previews, and orders nodes to remove its data.
// From Level9 on, its volumes go to the trash.
type ProjectDelete struct {
	Name string `cbor:"name"`
	// PlanDigest, if set, must be the project's State.DeletionDigest.
	PlanDigest string `cbor:"plan_digest,omitempty" level:"9"`
}

// Kind implements Body.
func (ProjectDelete) Kind() Kind { return "project.delete" }

func init() {
	register(true, applyProjectCreate, func(b ProjectCreate) string { return b.Name })
	register(true, applyProjectUpdate, func(b ProjectUpdate) string { return b.Name })
	register(true, applyProjectDelete, func(b ProjectDelete) string { return b.Name })
}

func applyProjectCreate(t *tx, _ Command, b ProjectCreate) (any, error) {
	return nil, t.createProject(b)
}

func (t *tx) createProject(b ProjectCreate) error {
	if err := CheckName("project", b.Name); err != nil {
		return err
	}
	if t.state().Project(b.Name) != nil {
		return errs.New(errs.Exists, "project %q already exists", b.Name).WithField("name").WithHint("choose another name")
	}
	if err := CheckMetadata(b.Metadata); err != nil {
		return err
	}
	domains, err := t.domains(b.Name, b.Domains)
	if err != nil {
		return err
	}
	p := &Project{Name: b.Name, Domains: domains, Metadata: b.Metadata, NextNumber: 1, CreatedAt: t.now, UpdatedAt: t.now}
	p.DefaultSnapshots = t.has(feature.DefaultSnapshots) && !IsPreviewName(b.Name)
	put(t, tableProjects, p, &p.Indexes)
	t.avoidTrash(p.Name)
	return nil
}

// domains validates a project's custom domains and returns them sorted and deduplicated. A domain must not belong to
// another project or be under the base domain, which is reserved for default hosts.
func (t *tx) domains(project string, in []string) ([]string, error) {
	s := t.state()
	if len(in) > 0 && s.Project(project) != nil && IsPreviewName(project) {
		return nil, notForPreview(project, "domains")
	}
	out := slices.Clone(in)
	slices.Sort(out)
	out = slices.Compact(out)
	if len(out) > 100 {
		return nil, errs.New(errs.Invalid, "too many domains for one project: %d", len(out)).WithField("domains").WithHint("the limit is 100")
	}
	base := s.Settings().BaseDomain
	for _, d := range out {
		if err := checkProjectDomain(d, t.level()); err != nil {
			return nil, err
		}
		if d == base || strings.HasSuffix(d, "."+base) {
			return nil, errs.New(errs.Invalid, "%s is a subdomain of the base domain %s and cannot be a custom domain", d, base).WithField("domains").
				WithHint("subdomains of the base domain are assigned to projects automatically; choose another domain")
		}
		if d == s.Settings().APIDomain { // needs no level check: APIDomain is always empty below Level5
			return nil, errs.New(errs.Exists, "%s is the cluster's API domain", d).WithField("domains").WithHint("choose another domain, or change the api_domain setting first")
		}
		if other := s.ProjectByDomain(d); other != nil && other.Name != project {
			return nil, t.domainTaken(d, other.Name)
		}
		if t.has(feature.DomainOwnership) {
			if err := s.CheckDomainClaim(project, d); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// domainTaken returns the error for a domain that belongs to another project. From Level6 on, which adds per-project
// roles, it does not name that project: the requester, or a reader of the deployment's events, may not be allowed to
// see it.
func (t *tx) domainTaken(domain, owner string) error {
	if !t.has(feature.Users) {
		return errs.New(errs.Exists, "%s is already a domain of project %q", domain, owner).WithField("domains").WithHint("remove the domain from that project first")
	}
	return errs.New(errs.Exists, "%s is already a domain of another project", domain).WithField("domains").
		WithHint("remove the domain from the other project first. A user with access to that project can find it with: kontiki projects")
}

func applyProjectUpdate(t *tx, _ Command, b ProjectUpdate) (any, error) {
	p := t.state().Project(b.Name)
	if p == nil {
		return nil, notFound("project", b.Name)
	}
	c := *p
	if b.changesDomains() {
		domains, err := t.domains(b.Name, b.DomainsOf(p))
		if err != nil {
			return nil, err
		}
		c.Domains = domains
	}
	c.Metadata = merge(p.Metadata, b.Metadata)
	if err := CheckMetadata(c.Metadata); err != nil {
		return nil, err
	}
	c.UpdatedAt = t.now
	put(t, tableProjects, &c, &c.Indexes)
	return nil, nil
}

// merge returns base with the changes applied; an empty value removes its key. It does not modify its arguments.
func merge(base, changes map[string]string) map[string]string {
	if len(changes) == 0 {
		return base
	}
	out := make(map[string]string, len(base)+len(changes))
	maps.Copy(out, base)
	for k, v := range changes {
		if out[k] = v; v == "" {
			delete(out, k)
		}
	}
	return out
}

func applyProjectDelete(t *tx, cmd Command, b ProjectDelete) (any, error) {
	s := t.state()
	p := s.Project(b.Name)
	if p == nil {
		return nil, notFound("project", b.Name)
	}
	if b.PlanDigest != "" && b.PlanDigest != s.DeletionDigest(p) {
		return nil, errs.New(errs.Conflict, "project %q has changed since the plan was shown", p.Name).WithField("plan_digest").WithHint("start the deletion again to see the new plan")
	}
	if parent, number := SplitPreviewName(b.Name); number != 0 {
		return applyPreviewRemove(t, cmd, PreviewRemove{Project: parent, Number: number})
	}
	for d := range s.DeploymentsOf(b.Name, 0) {
		if d.Status == StatusRunning {
			return nil, errs.New(errs.Conflict, "deployment %s of project %q is still in progress", d.ID, b.Name).
				WithHint("wait for the deployment to finish, or cancel it: kontiki cancel %s", d.ID)
		}
	}
	// The trash would get a mix of old and restored volumes, or one whose data is still in the restore's stage.
	if r := p.Restore; t.has(feature.Trash) && r.Active() && r.Incomplete && r.Owner == "" && !r.Recovery && r.Preview == 0 {
		return nil, errs.New(errs.Conflict, "project %q cannot be deleted while a restore is replacing its data", p.Name).
			WithHint("wait for the restore to finish. If it keeps failing, fix the cause or restore another snapshot; see: kontiki volume snapshots %s", p.Name)
	}
	for _, name := range p.PreviewNames() {
		t.deletePreview(name, "the project was deleted")
	}
	t.deleteProject(p)
	return nil, nil
}

// deleteProject deletes a project that has no running deployment.
func (t *tx) deleteProject(p *Project) {
	standbys := t.state().replicatingVolumes(p)
	for _, g := range collect(t.state().DatabaseGroupsOf(p.Name)) {
		t.dropGroup(g)
	}
	p = t.state().Project(p.Name)
	t.holdLastBackup(p)
	t.trashProject(p, standbys)
	if t.has(feature.ProjectAlerts) {
		t.endAlerts(p.Name)
	}
	s := t.state()
	gone := collect(s.DeploymentsOf(p.Name, 0))
	gone = append(gone, slices.DeleteFunc(collect(s.WorkloadsOf(p.Name)), func(w *Deployment) bool { return !w.IsChild() })...)
	for _, c := range collect(s.Channels()) {
		if c.Project == p.Name {
			t.dropChannel(c)
		}
	}
	for _, d := range gone {
		t.retireBlobs(d)
		drop(t, tableDeployments, d.ID, d)
	}
	for _, j := range collect(s.JobsOf(p.Name)) {
		erase(t, tableJobs, j)
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		erase(t, tableVolumeSnapshots, v)
	}
	drop(t, tableProjects, p.Name, p)
	t.releaseCustomers(p.Name)
	for _, r := range collect(s.Repairs()) {
		if r.Project == p.Name && r.State == StepPending {
			c := *r
			c.State, c.FinishedAt, c.Message = StepAbandoned, t.now, "the project was deleted"
			put(t, tableRepairs, &c, &c.Indexes)
		}
	}
	for _, n := range collect(s.Nodes()) {
		t.order(&Repair{Kind: RepairForget, Node: n.ID, Project: p.Name, Reason: "the project was deleted"})
	}
}
