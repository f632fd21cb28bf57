package sim

import (
	"context"
	"fmt"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/database/attach"
)

// The names of the shop's attached database and of its volume.
const (
	store       = "store"
	storeVolume = "store-data"
)

var storeImages = map[fsm.DatabaseEngine]string{fsm.EnginePostgres: "postgres:17.%d-bookworm", fsm.EngineMariaDB: "mariadb:11.%d", fsm.EngineRedis: "redis:7.%d"}

// storeImage returns another minor version for each of the user's steps.
func (u *user) storeImage(engine fsm.DatabaseEngine) *fsm.Image {
	return &fsm.Image{Reference: "registry.example.org/" + fmt.Sprintf(storeImages[engine], u.step)}
}

// addDatabase attaches the store, as kontiki db add does. It reuses a volume that was restored from the trash.
func (u *user) addDatabase(p *fsm.Project, engine fsm.DatabaseEngine, replicated bool) bool {
	image := u.storeImage(engine)
	d, err := attach.Define(attach.Options{Engine: engine, Service: store, Image: image.Reference, Replicated: replicated})
	if err == nil {
		d.Spec.Env, err = u.w.engines.secrets.SealEnv(context.Background(), d.Env)
	}
	if err != nil {
		u.w.fatalf("%v", err)
	}
	return u.submit(fsm.DatabaseAdd{ID: fsm.NewID(), Project: "shop", ClusterWide: true,
		ReuseVolume: slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == storeVolume }),
		Database:    fsm.DatabaseChange{Service: store, Engine: engine, Variable: d.Variable, Image: image, Spec: d.Spec}})
}

// updateDatabase changes the store's image.
func (u *user) updateDatabase(s *fsm.State, _ *fsm.Project) bool {
	w := storeOf(s)
	return w != nil && u.submit(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Service: store, Image: u.storeImage(w.Attached), ClusterWide: true})
}

func (u *user) rotatePasswords(s *fsm.State, _ *fsm.Project) bool {
	w := storeOf(s)
	if w == nil {
		return false
	}
	d, err := attach.Copy(w)
	if err == nil {
		d.Spec.Env, err = u.w.engines.secrets.SealEnv(context.Background(), d.Env)
	}
	if err != nil {
		u.w.fatalf("%v", err)
	}
	return u.submit(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Service: store, Env: d.Spec.Env, ClusterWide: true})
}

// storeOf returns the live workload of the store, or nil.
func storeOf(s *fsm.State) *fsm.Deployment { return s.Workload(s.ActiveOf(s.Project("shop")), store) }

// checkStore checks a deployment that has just gone live: only a command that names the store adds, updates or removes it.
func (a *auditor) checkStore(was, s *fsm.State, d *fsm.Deployment) {
	describe := func(w *fsm.Deployment) string {
		if w == nil {
			return "none"
		}
		return fmt.Sprint(w.Source.Image.Reference, " ", w.Spec.Container.Postgres, " ", w.Connections)
	}
	before, now := storeOf(was), storeOf(s)
	switch {
	case d.Operation == fsm.OperationAddDatabase && (before != nil || now == nil), d.Operation == fsm.OperationRemoveDatabase && now != nil,
		d.Operation == fsm.OperationUpdateDatabase && now == nil, !d.ChangesDatabase() && activeID(was) != "" && describe(before) != describe(now):
		a.w.fatalf("#%d (%s) changes the attached database from %s to %s", d.Number, d.Operation, describe(before), describe(now))
	case d.ChangesDatabase():
		a.w.tally.count("databases changed")
	}
}
