//go:build faults

package database

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kontiki/api"
	"kontiki/internal/base/loop"
	"kontiki/internal/database/supervisor"
	"kontiki/systemtest/harness"
)

// leaderPoints are the fault points of the leader's decisions, with their actions.
var leaderPoints = map[string]string{"database.decision.before": "kill", "database.decision.after": "kill"}

// supervisorPoints holds, for each fault point of a member, an event that leads to it.
var supervisorPoints = map[string]func(round){
	"postgres.epoch.before": killPrimary, "postgres.epoch.after": killPrimary, "postgres.fence.after": killPrimary, "postgres.follow.before": killPrimary,
	"postgres.promote.before": killPrimary, "postgres.promote.placeholders": killPrimary,
	"postgres.promote.after": func(round) {}, // every primary reaches it, including the current one
	"postgres.barrier.after": killPrimary, "postgres.handover.before": startSwitchover, "postgres.handover.after": startSwitchover,
	"postgres.rewind.before": diverge, "postgres.rewind.after": diverge, "postgres.copy.after": emptyStandby,
}

// restartAtOnce makes the engines restart the members after every crash. The cluster would wait for up to five minutes after so many.
func (r round) restartAtOnce() {
	for _, n := range r.c.Nodes {
		r.docker(n, "update", "--restart", "on-failure")
	}
}

// killPrimary kills the first process of the primary's container. Unlike after docker kill, the engine restarts it.
func killPrimary(r round) {
	id := r.c.MemberContainers(r.T, r.primary)[0]
	pid, err := strconv.Atoi(harness.DockerFields(r.T, "--host", r.c.Engine(r.primary), "inspect", "--format", "{{.State.Pid}}", id)[0])
	if err != nil || pid <= 1 {
		r.Fatalf("the primary's process ID is %d: %v", pid, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		r.Fatal(err)
	}
}

func startSwitchover(r round) {
	r.c.AwaitCaughtUp(r.T, r.standby)
	if _, err := r.c.Client(r).SwitchOver(r.Context(), bank, "db", api.Switchover{To: r.standby.Name}); err != nil {
		r.Fatal(err)
	}
}

// diverge isolates the primary, which then writes WAL that the next one does not have.
func diverge(r round) {
	r.c.SetConnected(r.T, r.primary, false)
	defer r.c.SetConnected(r.T, r.primary, true)
	r.docker(r.primary, "exec", "psql", "--username", "postgres", "-c", "SET synchronous_commit = local", "-c", "CREATE TABLE abandoned ()")
	r.resumed()
}

// emptyStandby deletes a standby's data, so that it is rebuilt.
func emptyStandby(r round) {
	id, engine := r.c.MemberContainers(r.T, r.standby)[0], r.c.Engine(r.standby)
	data := harness.DockerFields(r.T, "--host", engine, "inspect", "--format", `{{range .Mounts}}{{if eq .Destination "/var/lib/postgresql/data"}}{{.Source}}{{end}}{{end}}`, id)[0]
	r.standby.Pause(r.T) // it would restart the container
	defer r.standby.Resume(r.T)
	harness.DockerFields(r.T, "--host", engine, "kill", id)
	files, err := filepath.Glob(data + "/*")
	for _, file := range files {
		err = errors.Join(err, os.RemoveAll(file))
	}
	if err != nil {
		r.Fatal(err)
	}
}

// supervisorFaultEnv returns the variables that kill a supervisor at each point. They have no effect while their directory is missing.
func supervisorFaultEnv() string {
	var actions []string
	for point := range supervisorPoints {
		actions = append(actions, point+"=kill")
	}
	return fmt.Sprintf("KONTIKI_FAULT: %q, KONTIKI_FAULT_DIR: %s/faults", strings.Join(actions, ","), supervisor.StateDir)
}

// killRounds returns a round for each fault point.
func killRounds() map[string]func(round) time.Duration {
	all := map[string]func(round) time.Duration{}
	for point, event := range supervisorPoints {
		all["kill at "+point] = func(r round) time.Duration { return r.killSupervisors(point, event) }
	}
	for point := range leaderPoints {
		all["kill at "+point] = func(r round) time.Duration {
			leader, began := r.c.Leader(r), time.Now()
			leader.Arm(r, point)
			killPrimary(r)
			leader.AwaitFired(r, point)
			leader.AwaitEnd(r, time.Minute)
			defer leader.Start(r)
			r.resumed()
			return r.writers.LongestPause(began)
		}
	}
	return all
}

// killSupervisors causes an event, and kills each supervisor the first time that it reaches a point.
func (r round) killSupervisors(point string, event func(round)) time.Duration {
	var roots []string
	for _, n := range r.c.Nodes {
		roots = append(roots, harness.DockerFields(r.T, "--host", r.c.Engine(n), "info", "--format", "{{.DockerRootDir}}")[0])
	}
	find := func(name string) (paths []string) {
		for _, root := range roots {
			found, _ := filepath.Glob(filepath.Join(root, "volumes/*/_data", name)) // the pattern is valid
			paths = append(paths, found...)
		}
		return paths
	}
	var armed []string
	arm := func() {
		for _, own := range find("supervisor") {
			if dir := filepath.Join(filepath.Dir(own), "faults"); !slices.Contains(armed, dir) && createFaultDir(dir, point) == nil {
				armed = append(armed, dir)
			}
		}
	}
	arm()
	ctx, stop := context.WithCancel(r.Context())
	var arming sync.WaitGroup
	arming.Go(func() { // a new member has a new volume
		for range loop.Every(ctx, 50*time.Millisecond) {
			arm()
		}
	})
	defer func() {
		stop()
		arming.Wait()
		for _, dir := range armed {
			if err := os.RemoveAll(dir); err != nil {
				r.Error(err)
			}
		}
	}()

	began := time.Now()
	event(r)
	harness.Await(r, "a supervisor reaches "+point, 2*time.Minute, func() error {
		if len(find("faults/"+point+".fired")) == 0 {
			return errors.New("none has")
		}
		return nil
	})
	r.resumed()
	return r.writers.LongestPause(began)
}

// createFaultDir atomically creates a directory in which every point but one has already fired.
func createFaultDir(dir, armed string) error {
	temp := dir + ".new"
	err := errors.Join(os.MkdirAll(temp, 0o777), os.Chmod(temp, 0o777))
	for point := range supervisorPoints {
		if point != armed {
			err = errors.Join(err, os.WriteFile(filepath.Join(temp, point+".fired"), nil, 0o644))
		}
	}
	if err != nil {
		return err
	}
	return os.Rename(temp, dir)
}
