package soak

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/systemtest/harness"
)

const (
	databaseRoute = projectRoute + "/databases/:service"
	// supervisedImage is in every engine of a run that has the application bank.
	supervisedImage = "kontiki-systemtest/postgres"
)

func replicating(a *application) bool { return running(a) && a.live.replicated() }

// databaseOperations apply to the application with an added database, in addition to the others.
var databaseOperations = []operation{
	{name: "change replication", weight: 12, applies: running, run: changeReplication, routes: []string{"PATCH" + databaseRoute}},
	{name: "rotate the passwords", weight: 8, applies: running, run: rotatePasswords},
	{name: "switch over", weight: 12, applies: replicating, run: switchOver, routes: []string{"POST" + databaseRoute + "/switchover"}},
	{name: "lose the primary", weight: 16, applies: replicating, run: losePrimary, ownFault: true},
	{name: "recover to a time", weight: 16, applies: running, run: recoverToTime, routes: []string{"POST" + databaseRoute + "/recover", restoreRoute}},
	{name: "lose the volume", weight: 10, applies: runsOnce, run: loseVolume, ownFault: true, routes: []string{"POST" + databaseRoute + "/recover", restoreRoute}},
	{name: "dump and import", weight: 8, applies: running, run: dumpAndImport},
	{name: "remove and add the database", weight: 8, applies: running, run: removeAndAdd,
		routes: []string{"POST" + databaseRoute + "/remove", trashRoute + "/restore", "POST" + projectRoute + "/databases"}},
}

// addDatabase adds the database, on the project's volume if it has one.
func (r *run) addDatabase(a *application) {
	c, flags := a.live, ""
	if c.database = fsm.PostgresArchived; r.chance(70) {
		c.database, flags = fsm.PostgresReplicated, "--replicated"
	}
	for done := false; !done; {
		reuse := ""
		if r.exists(a) && len(r.volumes(a).Items) > 0 {
			reuse = "--reuse-volume"
		}
		done = r.change(a, c, "db add %s postgres --image %s %s %s", a.name, supervisedImage, flags, reuse)
	}
}

func changeReplication(r *run, a *application) {
	c := a.live
	if c.database = fsm.PostgresReplicated; a.live.replicated() {
		c.database = fsm.PostgresArchived
	}
	r.change(a, c, "db update %s --replicated=%t", a.name, c.replicated())
}

func rotatePasswords(r *run, a *application) {
	r.mayStop(a, slices.Sorted(maps.Keys(a.services(a.live)))...)
	r.change(a, a.live, "db update %s --rotate-passwords", a.name)
}

func switchOver(r *run, a *application) { r.succeeded(r.kontiki("db switchover %s", a.name)) }

// losePrimary loses the primary's machine. The model is told of no loss.
func losePrimary(r *run, a *application) {
	m := r.owner(a, a.stores[rows])
	defer r.inject(pick(r, []*fault{powerOff, partition, engineStop}), m)()
	r.verifyWithout(a, m)
}

// recoverToTime switches to the data of a random time in the last recoverable range.
func recoverToTime(r *run, a *application) {
	at := fetch(r, func(c *client.Client) (instant, error) {
		status, err := c.DatabaseStatus(r.ctx, a.name, "db")
		if err != nil || status.Recovery == nil || len(status.Recovery.Ranges) == 0 {
			return 0, errors.Join(err, fmt.Errorf("the recovery status is %+v", status.Recovery))
		}
		last := status.Recovery.Ranges[len(status.Recovery.Ranges)-1]
		return instant(last.From) + instant(r.random.Int64N(int64(last.Until-last.From)+1)), nil
	})
	if !r.succeeded(r.kontiki("db restore %s --at %s", a.name, time.UnixMilli(int64(at)).UTC().Format(time.RFC3339Nano))) {
		return
	}
	r.replacing(a, []string{rows}, at, at, func() { r.succeeded(r.kontiki("db restore %s --switch --yes", a.name)) })
}

// loseVolume removes the volume of the stopped database with Docker, and runs the command that Kontiki recommends.
func loseVolume(r *run, a *application) {
	r.repeat(nil, "volume snapshot %s --max-pause 1m", a.name)
	_ = backoff.For(r.ctx, 3*time.Second) // for commits that follow the snapshot; after a violation, the next command ends the run
	v, _ := r.volume(a, a.stores[rows])
	engine := r.machine(v.Node).engine.Host
	containers := harness.DockerFields(r.t, "--host", engine, "ps", "--quiet", "--filter", "name="+a.name, "--filter", "volume="+v.Path)
	format := fmt.Sprintf(`{{range .Mounts}}{{if eq .Destination %q}}{{.Name}}{{end}}{{end}}`, v.Path)
	name, stoppedAt := harness.DockerFields(r.t, "--host", engine, "inspect", "--format", format, containers[0])[0], now()
	if stop(r, a); !r.possible(a.live.stopped) {
		return
	}
	r.removeVolume(v.Node, name)
	if r.kontiki("start %s", a.name).code == 0 {
		r.t.Fatal("the database has started without its volume")
	}
	r.await("a recovery is recommended", func() error {
		if v, _ = r.volume(a, a.stores[rows]); v.RollForward == "" {
			return fmt.Errorf("the volume is %+v", v)
		}
		return nil
	})
	// A stop archives the commits that precede it.
	r.replacing(a, []string{rows}, stoppedAt, now(), func() { r.repeat(nil, "%s --yes", strings.TrimPrefix(v.RollForward, "kontiki ")) })
	start(r, a)
}

func dumpAndImport(r *run, a *application) {
	file, earliest := fmt.Sprintf("%s-%d.dump", a.name, r.step.number), now()
	for !r.succeeded(r.kontiki("db dump %s -o %s", a.name, file)) {
		earliest = now()
	}
	latest := now()
	r.pause(3 * time.Second)
	began, before := now(), r.snapshots(a).Items
	r.repeat(nil, "db import %s %s --yes", a.name, file)
	a.stores[rows].restore(earliest, latest, began, now())
	r.recover()
	r.reapplyFailovers(a, began)
	if !slices.ContainsFunc(r.snapshots(a).Items, func(s fsm.VolumeSnapshot) bool { return len(before) == 0 || s.Number > before[len(before)-1].Number }) {
		r.t.Fatal("the import has taken no snapshot")
	}
}

// removeAndAdd removes the database, and recovers all of its data from the trash.
func removeAndAdd(r *run, a *application) {
	c := a.live
	if c.database = ""; !r.change(a, c, "db remove %s --yes", a.name) {
		return
	}
	entries := r.trash(a)
	if len(entries) == 0 {
		r.t.Fatal("the trash is empty")
	}
	r.repeat(func() bool { return len(r.volumes(a).Items) > 0 }, "volume trash restore %s --yes", entries[len(entries)-1].ID)
	r.addDatabase(a)
}
