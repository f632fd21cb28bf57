package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// user operates the shop. Its operations depend only on the seed and on the state.
type user struct {
	*client
	operations []operation
	step       int
	last       revision
	backup     *backup // the newest one
}

// operation is something that a user does. do reports whether the cluster accepted it. The project exists.
type operation struct {
	name   string
	weight int
	do     func(u *user, s *fsm.State, p *fsm.Project) bool
}

var operations = []operation{
	{"deploy", 4, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.deploy(u.next(fmt.Sprint(u.step)), false) != ""
	}},
	{"failing deploy", 3, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.deploy(u.next(pick(u.rng, failsToMigrate, failsToStart)), false) != ""
	}},
	{"preview", 1, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.last.single == "" && u.deploy(u.next(fmt.Sprint(u.step)), true) != ""
	}},
	{"change the shape", 1, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		u.last.single = map[string]string{"": "db", "db": "", "web": "web"}[u.last.single]
		return u.deploy(u.next(fmt.Sprint(u.step)), false) != ""
	}},
	{"cancel", 3, (*user).cancelAny},
	{"rollback", 2, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.submit(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", ConfirmStateful: u.rng.IntN(3) > 0, KeepVariables: u.step%3 == 1})
	}},
	{"edit a service", 3, (*user).edit},
	{"variables", 3, (*user).setVariable},
	{"scale", 2, func(u *user, s *fsm.State, p *fsm.Project) bool {
		update := fsm.ServiceUpdate{Name: pick(u.rng, "web", "web", "worker", "spare"), Replicas: new(fsm.Replicas(1 + u.rng.IntN(4)))}
		single := s.Workload(s.ActiveOf(p), "")
		return (single == nil || !single.HasVolumes()) && u.configure(p, update) // each replica of a single container would have its own data
	}},
	{"restart", 2, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.submit(fsm.ProjectRestart{ID: fsm.NewID(), Project: "shop", Services: u.someServices()})
	}},
	{"stop and start", 1, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.whileStopped(u.someServices(), func() bool { return true })
	}},
	{"snapshot", 3, func(u *user, _ *fsm.State, _ *fsm.Project) bool { return u.submit(fsm.SnapshotCreate{Project: "shop"}) }},
	{"delete a snapshot", 1, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		v := pick(u.rng, s.VolumeSnapshots("shop")...)
		return v != nil && u.submit(fsm.SnapshotDelete{Project: "shop", Number: v.Number})
	}},
	{"restore", 4, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		v := pick(u.rng, s.VolumeSnapshots("shop")...)
		return v != nil && u.submit(fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: v.Number, To: u.someNode(),
			Volume: pick(u.rng, "", pick(u.rng, v.Volumes...))})
	}},
	{"move", 5, func(u *user, _ *fsm.State, p *fsm.Project) bool {
		return u.submit(fsm.MoveStart{ID: fsm.NewID(), Project: "shop", To: u.someNode(), Volume: pick(u.rng, "", pick(u.rng, p.Volumes...).Name)})
	}},
	{"drain", 2, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.undrain() || u.submit(fsm.NodeDrain{ID: pick(u.rng, u.w.nodes...).id})
	}},
	{"run a job", 1, func(u *user, _ *fsm.State, _ *fsm.Project) bool {
		return u.submit(fsm.JobStart{Project: "shop", Job: "report", ID: fsm.NewID()})
	}},
	{"db add", 5, func(u *user, s *fsm.State, p *fsm.Project) bool {
		return s.Level() >= fsm.Level9 && storeOf(s) == nil && u.addDatabase(p, pick(u.rng, fsm.EnginePostgres, fsm.EngineMariaDB, fsm.EngineRedis), false)
	}},
	{"db update", 3, (*user).updateDatabase},
	{"rotate passwords", 2, (*user).rotatePasswords},
	{"db remove", 2, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		return storeOf(s) != nil && u.submit(fsm.DatabaseRemove{ID: fsm.NewID(), Project: "shop", Service: store})
	}},
	{"backup", 2, (*user).backUp},
	{"restore a backup", 2, (*user).restoreBackup},
	{"lose a volume", 1, (*user).loseVolume},
	{"accept an empty volume", 2, func(u *user, s *fsm.State, p *fsm.Project) bool {
		return s.Has(feature.Lineage) && len(missingVolumes(p)) > 0 && u.submit(fsm.VolumeAcceptEmpty{Project: "shop", Name: pick(u.rng, missingVolumes(p)...)})
	}},
	{"delete the project", 1, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		return s.Has(feature.Trash) && u.submit(fsm.ProjectDelete{Name: "shop"})
	}},
	{"delete a volume", 1, func(u *user, s *fsm.State, p *fsm.Project) bool {
		b := fsm.VolumeDelete{Project: "shop", Name: pick(u.rng, p.Volumes...).Name}
		return s.Has(feature.Trash) && b.Name != "" && (u.submit(b) || u.whileStopped(nil, func() bool { return u.submit(b) }))
	}},
	{"delete a stale volume", 1, func(u *user, _ *fsm.State, p *fsm.Project) bool {
		v := pick(u.rng, p.StaleVolumes...)
		return v.Name != "" && u.submit(fsm.StaleVolumeDelete{Project: "shop", Name: v.Name, Node: v.Node, Generation: v.Generation})
	}},
	{"restore from the trash", 3, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		t := pick(u.rng, s.Trash()...)
		return t != nil && u.whileStopped(nil, func() bool {
			keep := t.CreateIndex%2 == 0
			return u.submit(fsm.TrashRestore{Project: "shop", IDs: []string{t.ID}, KeepVariables: keep, ReplaceVariables: !keep})
		})
	}},
	{"purge the trash", 1, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		t := pick(u.rng, s.Trash()...)
		return t != nil && u.submit(fsm.TrashPurge{Project: "shop", ID: t.ID})
	}},
}

// pick returns a random element, or the zero value if there is none.
func pick[T any](rng *rand.Rand, all ...T) (one T) {
	if len(all) > 0 {
		one = all[rng.IntN(len(all))]
	}
	return one
}

// run performs operations until the clients stop. Each seed omits some kinds and favors others, so that it explores the
// combinations of a few in depth.
func (u *user) run() {
	var mix []*operation
	for i, op := range u.operations {
		mix = append(mix, slices.Repeat([]*operation{&u.operations[i]}, op.weight*pick(u.rng, 0, 0, 1, 1, 4))...)
	}
	for u.step = 2; !u.stopped(); u.step++ {
		u.rng = rand.New(rand.NewPCG(u.w.seed, uint64(1_000_000+u.step)))
		s, op := u.w.latest(), pick(u.rng, mix...)
		p := s.Project("shop")
		if op == nil || p == nil || p.Active == "" && u.rng.IntN(2) == 0 {
			op = &u.operations[0]
		}
		if !op.do(u, s, p) {
			time.Sleep(500 * time.Millisecond)
			continue
		}
		u.w.tally.count(op.name)
		time.Sleep(time.Duration(u.rng.IntN(4000)) * time.Millisecond)
		for wait := u.rng.IntN(3) * 15; wait > 0 && unfinished(u.w.latest()) != ""; wait-- { // most operations exclude each other
			time.Sleep(time.Second)
		}
	}
}

// submit commits a command, and reports whether it was accepted.
func (c *client) submit(b fsm.Body) bool {
	return c.write(string(b.Kind()), func(*node) (fsm.Body, error) { return b, nil }).Err == nil
}

// next returns a revision with the given version, and sometimes with another database or other volumes.
func (u *user) next(app string) revision {
	if u.last.app = app; u.rng.IntN(4) == 0 {
		u.last.db = fmt.Sprint(u.step)
	}
	if u.rng.IntN(2) == 0 {
		u.last.files = pick(u.rng, "", "files", "uploads", emptyVolume)
	}
	return u.last
}

// deploy queues a deployment and returns its ID, or "" if it was rejected.
func (u *user) deploy(r revision, preview bool) string {
	shop := u.w.engines.shop
	r.extras = shop.extras && u.w.latest().Has(feature.ComposeSemantics)
	result := u.write("deploy", func(n *node) (fsm.Body, error) {
		b := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Preview: preview, Spec: shop.spec, ClusterWide: true}
		if r.single != "" {
			b.Source.Type = fsm.SourceImage
			b.Spec, b.Source.Image = shop.container(r)
			return b, nil
		}
		held, err := n.upload(r.String())
		b.Source, b.Nodes = fsm.Source{Type: fsm.SourceUpload, Digest: held.Digest, Size: held.Size, Format: "tar", Label: r.String()}, held.Nodes
		return b, err
	})
	var created fsm.DeploymentCreated
	if result.Err != nil || result.Decode(&created) != nil {
		return ""
	}
	return created.ID
}

// deployUntilLive deploys without faults of the disks, and requires the deployment to go live.
func (u *user) deployUntilLive(app string) {
	defer u.w.calm(u.w.calm(true))
	u.last = revision{app: app, db: "1", single: u.w.engines.shop.single}
	id := u.deploy(u.last, false)
	u.w.until(3*ended, "the shop goes live", func() string {
		s := u.w.latest()
		if d := s.Deployment(id); d == nil {
			return "the deployment was rejected"
		} else if d.Status != fsm.StatusActive {
			return fmt.Sprintf("#%d is %s: %+v; %s", d.Number, d.Status, d.Progress, unfinished(s))
		}
		return ""
	})
}

// cancelAny cancels a move, restore, deployment or run that is in progress.
func (u *user) cancelAny(s *fsm.State, p *fsm.Project) bool {
	var all []fsm.Body
	if p.Restore.Moving() {
		all = append(all, fsm.MoveCancel{Project: "shop"})
	} else if p.Restore.Active() {
		all = append(all, fsm.RestoreCancel{Project: "shop"})
	}
	for d := range s.DeploymentsOf("shop", 0) {
		if !d.Status.Terminal() {
			all = append(all, fsm.DeploymentCancel{ID: d.ID})
		}
	}
	for j := range s.Jobs() {
		if r := j.Unfinished(); r != nil {
			all = append(all, fsm.JobCancel{Project: "shop", Job: j.Spec.Name, Number: r.Number})
		}
	}
	return len(all) > 0 && u.submit(pick(u.rng, all...))
}

func (u *user) configure(p *fsm.Project, update fsm.ServiceUpdate) bool {
	return u.submit(fsm.ProjectConfigure{ID: fsm.NewID(), Project: "shop", Services: []fsm.ServiceUpdate{update}, From: cmp.Or(p.Active, "none")})
}

// edit changes a service's memory limit, or adds or removes a volume.
func (u *user) edit(s *fsm.State, p *fsm.Project) bool {
	d := pick(u.rng, s.ActiveWorkloads(p)...)
	if d == nil {
		return false
	}
	if u.rng.IntN(2) == 0 || d.Service == "web" || u.w.engines.shop.single == "web" {
		return u.configure(p, fsm.ServiceUpdate{Name: d.Service, Resources: &fsm.Resources{Memory: int64(64+u.step) << 20}})
	}
	added, mounted := volumes("cache")[0], d.Spec.Container.Volumes
	next := slices.DeleteFunc(append([]fsm.Volume{}, mounted...), func(v fsm.Volume) bool { return v == added })
	if len(next) == len(mounted) {
		next = append(next, added)
	}
	return u.configure(p, fsm.ServiceUpdate{Name: d.Service, Volumes: next})
}

// setVariable changes the shop's variable, and usually applies it.
func (u *user) setVariable(*fsm.State, *fsm.Project) bool {
	env, err := u.w.engines.secrets.SealEnv(context.Background(), map[string]string{shopVariable: fmt.Sprint(u.step)})
	if err != nil {
		u.w.fatalf("%v", err)
	}
	return u.submit(fsm.ProjectEnv{Project: "shop", Set: env}) &&
		(u.rng.IntN(4) == 0 || u.submit(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Variables: true}))
}

// loseVolume removes a volume in use and its containers behind the cluster's back, and waits until the cluster has noticed.
func (u *user) loseVolume(s *fsm.State, p *fsm.Project) bool {
	r := pick(u.rng, p.Volumes...)
	if r.ID == "" || !s.Has(feature.Lineage) || u.w.faulty.Load() || u.w.operating() != "" || hasRepairs(s, fsm.StepPending) || !u.w.engines.lose(r) {
		return false
	}
	for wait := 60; wait > 0 && !slices.Contains(missingVolumes(u.w.latest().Project("shop")), r.Name); wait-- {
		time.Sleep(time.Second)
	}
	return true
}

func missingVolumes(p *fsm.Project) (names []string) {
	for i := 0; p != nil && i < len(p.Volumes); i++ {
		if p.Volumes[i].Missing != "" {
			names = append(names, p.Volumes[i].Name)
		}
	}
	return names
}

func hasRepairs(s *fsm.State, state fsm.StepState) bool {
	return slices.ContainsFunc(slices.Collect(s.Repairs()), func(r *fsm.Repair) bool { return r.State == state })
}

// whileStopped stops services, calls do a little later, and starts them again.
func (u *user) whileStopped(services []string, do func() bool) bool {
	u.submit(fsm.ProjectStop{Project: "shop", Services: services})
	time.Sleep(time.Duration(u.rng.IntN(5000)) * time.Millisecond)
	defer u.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"})
	return do()
}

// undrain resumes scheduling on all nodes, and reports whether one was drained.
func (u *user) undrain() (found bool) {
	for n := range u.w.latest().Nodes() {
		found = n.Drain != "" && u.submit(fsm.NodeDrain{ID: n.ID, Undrain: true}) || found
	}
	return found
}

// someServices returns one service, or nil for all.
func (u *user) someServices() []string {
	if storeOf(u.w.latest()) != nil && u.rng.IntN(3) == 0 {
		return []string{store}
	}
	if u.last.single != "" {
		return nil
	}
	return pick(u.rng, nil, []string{"db"}, []string{"web"}, []string{"worker"}, []string{pick(u.rng, "seed", "spare", "report")})
}

// someNode returns a node, or "" to let the cluster choose.
func (u *user) someNode() string { return pick(u.rng, "", pick(u.rng, u.w.nodes...).id) }
