package soak

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/volumes"
)

// backup is a backup file, with the model's state when it was created.
type backup struct {
	file             string
	earliest, latest instant
	live             map[string]config
	variables        map[string]string
}

func backUp(r *run, _ *application) {
	if r.recipient == "" {
		res := r.kontiki("backup key backup.key")
		_, key, _ := strings.Cut(res.stdout+res.stderr, "age1")
		r.recipient = "age1" + strings.Fields(key + " ?")[0]
	}
	b := &backup{file: fmt.Sprintf("backup-%d.age", r.step.number), earliest: now(), live: map[string]config{}, variables: map[string]string{}}
	for !r.succeeded(r.kontiki("backup --volumes --recipient %s %s --yes", r.recipient, b.file)) {
		b.earliest = now()
	}
	b.latest = now()
	for _, a := range r.applications {
		b.live[a.name], b.variables[a.name] = a.live, a.variable
	}
	r.backup = b
}

func (r *run) exists(a *application) bool {
	return fetch(r, func(c *client.Client) (bool, error) {
		_, err := c.Project(r.ctx, a.name)
		if isNotFound(err) {
			return false, nil
		}
		return true, err
	})
}

// deleteProject deletes a project, and waits until its processes have ended. Those on a partitioned machine keep serving
// its visitors until it is reconnected.
func (r *run) deleteProject(a *application) {
	r.mayStop(a, a.changed(config{})...)
	r.observeFailovers()
	r.repeat(func() bool { return !r.exists(a) }, "projects delete %s --yes", a.name)
	r.setLive(a, config{})
	a.forget()
	r.awaitEnd("the deleted project's containers stop", func(p process) bool { return p.application == a.name })
	for _, m := range r.machines {
		if m.faulty.Load() {
			r.abandon(a, m.Name)
		}
	}
}

// create deploys a project that has no deployment.
func (r *run) create(a *application, withArchive, withFailover bool) {
	if !r.exists(a) {
		r.setEmpty(a)
	}
	defer r.setEmpty(nil)
	if a.name == bank {
		r.addDatabase(a)
		r.setEmpty(nil)
	}
	c := r.newCode(a)
	c.archive, c.failover = withArchive && a.stores[archive] != nil, withFailover
	for !r.deploy(a, c) {
	}
}

func (r *run) trash(a *application) []api.TrashEntry {
	all := fetch(r, func(c *client.Client) (api.Trash, error) { return c.Trash(r.ctx, a.name) }).Items
	return slices.DeleteFunc(all, func(e api.TrashEntry) bool { return e.Purging })
}

func restoreProject(r *run, a *application) {
	if r.backup == nil {
		backUp(r, a)
	}
	b, began := r.backup, now()
	r.deleteProject(a)
	c, flags := b.live[a.name], ""
	if r.chance(40) {
		c.stopped, flags = true, " --stopped"
	}
	r.repeat(nil, "projects restore %s %s --identity-file backup.key --yes%s", a.name, b.file, flags)
	a.variable = b.variables[a.name]
	r.setLive(a, c)
	r.recover()
	if a.live.stopped { // so that its data is checked
		r.repeat(func() bool { p := r.project(a); return !p.Stopped() }, "start %s", a.name)
		a.live.stopped = false
		r.recover()
	}
	for _, s := range a.stores {
		s.restore(b.earliest, b.latest, began, now())
	}
	r.reapplyFailovers(a, began)
}

// deleteAndUndo deletes a project, and recovers all of its data from the trash.
func deleteAndUndo(r *run, a *application) {
	old := a.live
	r.deleteProject(a)
	entries := r.trash(a)
	if len(entries) == 0 {
		r.t.Fatal("the trash is empty")
	}
	r.repeat(nil, "volume trash export %s -o trash-%d.tar --yes", entries[len(entries)-1].ID, r.step.number)
	r.repeat(func() bool { return len(r.trash(a)) < len(entries) }, "volume trash restore --project %s --yes", a.name)
	r.create(a, old.archive, old.failover)
}

// deleteAndLoseVolume deletes a project, removes one of its volumes with Docker, and runs the commands that Kontiki prints.
// That volume loses only the writes after its last snapshot, and the others lose none.
func deleteAndLoseVolume(r *run, a *application) {
	old, s, earliest := a.live, pick(r, a.mounted()), now()
	r.repeat(nil, "volume snapshot %s --max-pause 1m", a.name)
	r.pause(3 * time.Second)
	v, _ := r.volume(a, s)
	r.deleteProject(a)
	entries := slices.DeleteFunc(r.trash(a), func(e api.TrashEntry) bool { return e.Name != v.Name || e.Reason != fsm.TrashedWithProject })
	if len(entries) == 0 || entries[len(entries)-1].Snapshot == nil {
		r.t.Fatalf("the trash has no snapshot of volume %s: %+v", v.Name, entries)
	}
	e := entries[len(entries)-1]
	r.removeVolume(e.Node, volumes.StaleVolumeName(r.cluster.ID, a.name, fsm.StaleVolume{Name: e.Name, Node: e.Node, Generation: e.Generation}))
	began, res := now(), r.kontiki("volume trash restore --project %s --yes", a.name)
	_, next, _ := strings.Cut(res.stderr, "next: kontiki ")
	if next, _, _ = strings.Cut(next, "\n"); !strings.HasPrefix(next, "volume restore ") {
		r.t.Fatalf("the next step is not a restore: %s", res)
	}
	r.repeat(nil, "%s --yes", next)
	s.restore(earliest, instant(e.Snapshot.FinishedAt), began, now())
	r.create(a, old.archive, old.failover)
}

// deleteAndStartOver deletes a project, and creates another with its name, which must be empty before and after the purge.
func deleteAndStartOver(r *run, a *application) {
	r.deleteProject(a)
	for _, s := range a.stores {
		s.discard(now(), now())
	}
	a.variable = ""
	r.create(a, r.chance(50), r.chance(30))
	r.repeat(func() bool { return len(r.trash(a)) == 0 }, "volume trash purge --project %s --yes", a.name)
}

// startOverAndUndo deletes a project, creates another with its name, and replaces that one's data and variables with the deleted ones.
func startOverAndUndo(r *run, a *application) {
	if a.variable == "" && running(a) { // so that the restore has a value to replace
		changeVariable(r, a)
	}
	old, variable := a.live, a.variable
	r.deleteProject(a)
	deleted, trash := now(), api.Trash{Items: r.trash(a)}
	var last api.TrashEntry
	for _, e := range trash.Items {
		if e.UndoesDeletion {
			last = e
		}
	}
	var ids []string
	for _, e := range trash.Deletion(last) {
		ids = append(ids, e.ID)
	}
	if len(ids) == 0 {
		r.t.Fatalf("the trash has no entries from the deletion: %+v", trash)
	}
	for _, s := range a.stores {
		s.discard(deleted+1, now())
	}
	a.variable = ""
	r.create(a, old.archive, old.failover)
	if variable != "" {
		r.repeat(nil, "env set %s GREETING=replaced", a.name)
	}
	for !a.live.stopped {
		stop(r, a)
	}
	began := now()
	for slices.ContainsFunc(r.trash(a), func(e api.TrashEntry) bool { return e.ID == ids[0] }) {
		res := r.kontiki("volume trash restore %s --replace-variables --yes", strings.Join(ids, " "))
		if strings.Contains(res.stderr, "delete-snapshot") { // the new project's first snapshot is in progress
			r.recover()
		} else if r.succeeded(res) {
			break
		}
	}
	if a.name == notes { // its file sends these like --env, and a deployment must not override restored values
		r.repeat(nil, "env unset %s VERSION TUNING FAIL", a.name)
	}
	a.variable = variable
	for _, s := range a.stores {
		s.restore(deleted, deleted, began, now())
	}
	for !r.deploy(a, r.newCode(a)) {
	}
}

// deleteVolume deletes the archive while it is not mounted, and sometimes undoes that.
func deleteVolume(r *run, a *application) {
	s := a.stores[archive]
	gone := func() bool { _, exists := r.volume(a, s); return !exists }
	if !r.possible(!gone()) {
		return
	}
	r.repeat(gone, "volume delete %s archive --yes", a.name)
	if entries := r.trash(a); r.chance(50) && len(entries) > 0 {
		r.repeat(func() bool { return !gone() }, "volume trash restore %s --yes", entries[len(entries)-1].ID)
	} else {
		s.discard(now(), now())
	}
}
