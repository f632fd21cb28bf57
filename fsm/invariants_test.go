package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"pgregory.net/rapid"
)

// outline describes the state's objects, without log indexes.
func outline(s *State) string {
	var b bytes.Buffer
	for p := range s.Projects("") {
		fmt.Fprintln(&b, p.Name, p.Domains, p.Active, p.Metadata, p.NextNumber, p.Env, p.Hook != nil)
	}
	for d := range s.Deployments("") {
		fmt.Fprintln(&b, d.ID, d.Status, d.Phase, d.Builder, d.Targets, unindexed(d.Instances), d.RollbackOf, d.Replaced, d.Collected, d.WantedAt, d.Spec.Env, steps(d))
	}
	for n := range s.Nodes() {
		fmt.Fprintln(&b, n.ID, n.State, count(s.PendingRepairs(n.ID)))
	}
	for x := range s.Blobs() {
		fmt.Fprintln(&b, x.Digest, held(x))
	}
	for x := range s.Credentials() {
		fmt.Fprintln(&b, x.Name, x.Secret)
	}
	return b.String()
}

// unindexed returns the replicas without their log indexes, which depend on batching.
func unindexed(instances []Instance) []Instance {
	instances = slices.Clone(instances)
	for i := range instances {
		instances[i].PlacedIndex = 0
	}
	return instances
}

func checkInvariants(t *rapid.T, before, after *State) {
	for n := range after.Nodes() {
		if n.State == NodeDraining || n.State == NodeDrained || n.Drain != "" && n.Drain != NodeDraining && n.Drain != NodeDrained {
			t.Fatalf("node %s is %s, its drain is %q", n.ID, n.State, n.Drain)
		}
	}
	active := map[string]string{}
	for d := range after.Deployments("") {
		checkDeployment(t, before.Deployment(d.ID), d)
		if d.Status == StatusActive && !d.IsChild() {
			if other := active[d.Project]; other != "" {
				t.Fatalf("project %s has two active deployments, %s and %s", d.Project, other, d.ID)
			}
			active[d.Project] = d.ID
		}
		checkRollback(t, after, d)
		checkSiteOnDemand(t, before, after, d)
		if after.Project(d.Project) == nil {
			t.Fatalf("deployment %s has no project", d.ID)
		}
	}
	running := map[string]string{}
	for d := range after.DeploymentsIn(StatusRunning) {
		if other, id := running[d.Project], after.Owner(d).ID; other != "" && other != id {
			t.Fatalf("two deployments of %s are running", d.Project)
		}
		running[d.Project] = after.Owner(d).ID
	}
	for p := range after.Projects("") {
		if p.Active != active[p.Name] {
			t.Fatalf("project %s says %q is active, it is %q", p.Name, p.Active, active[p.Name])
		}
		for _, domain := range p.Domains {
			if owner := after.ProjectByDomain(domain); owner == nil || owner.Name != p.Name {
				t.Fatalf("%s is a domain of %s and of %+v", domain, p.Name, owner)
			}
		}
		old := before.Project(p.Name)
		if p.Active == "" && old != nil && old.Active != "" && old.CreateIndex == p.CreateIndex {
			t.Fatalf("project %s has lost its active deployment %s", p.Name, old.Active)
		}
	}
	for n := range before.Nodes() {
		if after.Node(n.ID) == nil && !after.Removed(n.ID) {
			t.Fatalf("node %s is gone, and not as removed", n.ID)
		}
	}
	for n := range after.Nodes() {
		if after.Removed(n.ID) {
			t.Fatalf("removed node %s is a member", n.ID)
		}
	}
}

func checkDeployment(t *rapid.T, old, d *Deployment) {
	if d.Status.Terminal() != (d.Phase == PhaseActive || d.Phase == PhaseFailed) || (d.Status == StatusQueued) != (d.Phase == PhaseQueued) {
		t.Fatalf("deployment %s is %s in %s", d.ID, d.Status, d.Phase)
	}
	if d.Status == StatusRunning {
		open := false
		for _, s := range d.Steps {
			open = open || s.Phase == d.Phase && (s.State == StepPending || s.State == StepFailed)
		}
		if waitsForService := (d.IsParent() || d.IsChild()) && !open; !waitsForService && open == d.AwaitsPlacement() {
			t.Fatalf("deployment %s in %s must wait for either a step or the scheduler: %s", d.ID, d.Phase, steps(d))
		}
		checkPhases(t, d)
	}
	if old == nil || old.CreateIndex != d.CreateIndex {
		return
	}
	if d.Phase.Order() < old.Phase.Order() {
		t.Fatalf("deployment %s went back from %s to %s", d.ID, old.Phase, d.Phase)
	}
	final := old.Status.Terminal() && d.Status != old.Status
	if final && (old.Status != StatusActive || d.Status != StatusSuperseded) {
		t.Fatalf("deployment %s was %s and became %s", d.ID, old.Status, d.Status)
	}
	if len(d.Steps) < len(old.Steps) || d.Phase == old.Phase && d.Attempt < old.Attempt || d.ModifyIndex < old.ModifyIndex {
		t.Fatalf("the history of deployment %s was rewritten: %+v, %+v", d.ID, old, d)
	}
}

// checkPhases checks that a running deployment has passed through every earlier phase in order, and left none while a
// node was still working on it.
func checkPhases(t *rapid.T, d *Deployment) {
	at := 0
	for _, s := range d.Steps {
		if o := s.Phase.Order(); o != at && o != at+1 || o > d.Phase.Order() {
			t.Fatalf("deployment %s in %s has the steps %s", d.ID, d.Phase, steps(d))
		}
		at = s.Phase.Order()
		if s.Phase != d.Phase && (s.State == StepPending || s.State == StepFailed) {
			t.Fatalf("deployment %s went on to %s, and %s has not done %s: %s", d.ID, d.Phase, s.Node, s.Phase, steps(d))
		}
	}
	if at != d.Phase.Order() {
		t.Fatalf("deployment %s is in %s with the steps %s", d.ID, d.Phase, steps(d))
	}
}
