package fsm

import "pgregory.net/rapid"

// found adds a builder's results, which may be invalid.
func (w *world) found(d *Deployment, r *StepReport) {
	if rapid.IntRange(0, 9).Draw(w.T, "found") > 0 {
		fill(d, rapid.Bool().Draw(w.T, "dockerfile"), r)
	}
	if d.Phase == PhaseBuilding && rapid.IntRange(0, 3).Draw(w.T, "project file") == 0 {
		spec := DefaultSpec()
		spec.Replicas = rapid.SampledFrom([]Replicas{-1, 0, 1, 2000}).Draw(w.T, "replicas")
		spec.Domains = rapid.SampledFrom([][]string{nil, {"blog.org"}, {"x.org"}}).Draw(w.T, "domains")
		r.Spec = &spec
	}
}

// secrets returns a command that changes encrypted values or related objects.
func (w *world) secrets() Body {
	p := someProjects.Draw(w.T, "project")
	switch rapid.IntRange(0, 6).Draw(w.T, "secrets") {
	case 0:
		return ProjectEnv{Project: p, Set: map[string]Sealed{"A": box(rapid.SampledFrom([]string{"a", "b"}).Draw(w.T, "value"))}}
	case 1:
		return ProjectEnv{Project: p, Unset: []string{"A"}}
	case 2:
		return SecretKey{Key: rapid.SampledFrom([]string{"k1", "k2", "k 3"}).Draw(w.T, "key")}
	case 3:
		object := rapid.SampledFrom([]string{"project:" + p, "deployment:" + w.anyID(), "credential:git", "hook:" + p, "letter", "certificate:" + p, "acme:", "channel:" + p, "sso:", "totp:vera"}).Draw(w.T, "object")
		return SecretReseal{Object: object, Values: []Reseal{{Name: "A", Old: box("a"), New: Sealed{Key: "k2", Box: []byte("anew")}}}}
	case 4:
		return credential(rapid.SampledFrom([]string{"git", "-"}).Draw(w.T, "name"), CredentialGit, "git.example.org")
	case 5:
		return CredentialDelete{Name: "git"}
	}
	h := hook()
	h.Git.Credential = rapid.SampledFrom([]string{"", "git"}).Draw(w.T, "credential")
	return ProjectHook{Project: p, Hook: &h}
}

// retention returns a rollback, retention or push command.
func (w *world) retention() Body {
	p := someProjects.Draw(w.T, "project")
	switch rapid.IntRange(0, 5).Draw(w.T, "retention") {
	case 4:
		return w.startOnDemand()
	case 5:
		b := ReleaseUnwanted{ID: w.anyID(), Reason: "test"}
		if d := pick(w, "wanted", w.f.State().OnDemand()); d != nil {
			b.ID, b.WantedAt = d.ID, d.WantedAt
		}
		return b
	case 0:
		return DeploymentCollect{ID: w.anyID(), Reason: "test"}
	case 1:
		w.created++
		b := push(w.created, rapid.SampledFrom([]string{"main", "dev"}).Draw(w.T, "branch"), rapid.SampledFrom([]string{"one", "two"}).Draw(w.T, "commit"))
		b.Project = p
		return b
	}
	w.created++
	b := DeploymentRollback{ID: nth(w.created), Project: p, Automatic: rapid.Bool().Draw(w.T, "automatic")}
	if rapid.Bool().Draw(w.T, "named") {
		b.Target = w.anyID()
	}
	return b
}

// startOnDemand requests a replaced container that has stopped, and has it placed.
func (w *world) startOnDemand() Body {
	s := w.f.State()
	for d := range s.Deployments("") {
		if d.Status != StatusSuperseded || !d.IsImage() || d.Collected {
			continue
		}
		for _, n := range []string{"n1", "n2"} {
			for r := range s.PendingRepairs(n) {
				if r.Deployment == d.ID && (r.Kind == RepairRetire || r.Kind == RepairPlace) {
					return RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt, Instance: Instance{Node: n}}
				}
			}
		}
		if d.OnDemand() && rapid.Bool().Draw(w.T, "place") {
			return RepairOrder{Repair: RepairPlace, Node: someNodes.Draw(w.T, "node"), Project: d.Project, Deployment: d.ID}
		}
		return ReleaseWanted{ID: d.ID}
	}
	return ReleaseWanted{ID: w.anyID()}
}

// checkSiteOnDemand checks that a site does not start on demand while a node has had it throughout the entry, and was not lost.
func checkSiteOnDemand(t *rapid.T, before, after *State, d *Deployment) {
	old := before.Deployment(d.ID)
	if !d.OnDemand() || d.IsImage() || old == nil || old.CreateIndex != d.CreateIndex || old.OnDemand() {
		return
	}
	for _, was := range old.Instances {
		n := after.Node(was.Node)
		for _, i := range d.Instances {
			if i.Node == was.Node && i.PlacedAt == was.PlacedAt && n != nil && n == before.Node(i.Node) && n.State != NodeLost {
				t.Fatalf("site %s is started on demand, although node %s has it", d.ID, n.ID)
			}
		}
	}
}

// checkRollback checks that a running rollback has what it needs, that no collected deployment serves, and that only
// eligible deployments run on demand.
func checkRollback(t *rapid.T, s *State, d *Deployment) {
	if d.Collected && d.Status != StatusSuperseded && d.Status != StatusPreview {
		t.Fatalf("deployment %s is %s and collected", d.ID, d.Status)
	}
	if of := s.Deployment(d.RollbackOf); d.RollbackOf != "" && !d.Status.Terminal() && (of == nil || of.Collected || d.Artifact == nil) {
		t.Fatalf("the rollback %s is of %+v", d.ID, of)
	}
	if d.WantedAt != 0 && !d.OnDemand() || d.OnDemand() && d.IsImage() && (d.Spec.Exclusive() || s.volumeConflict(d) != nil) {
		t.Fatalf("%+v is wanted", d)
	}
	if d.Preview && (d.Status == StatusActive || d.Status == StatusSuperseded) {
		t.Fatalf("the preview %s is %s", d.ID, d.Status)
	}
	if d.Status != StatusRunning || !d.IsImage() || d.Artifact == nil {
		return
	}
	if d.Spec.Replicas == ReplicasAuto || d.Spec.Exclusive() && len(d.Targets) > 1 && d.Attempt == 1 {
		t.Fatalf("deployment %s of an image is for %v, %d replicas", d.ID, d.Targets, d.Spec.Replicas)
	}
}
