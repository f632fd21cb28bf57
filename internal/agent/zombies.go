package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/inventory"
)

// zombieAge is how long something has to be without a place in the state before the node reports it. What is just being
// made, moved or removed is thus not reported.
const zombieAge = 30 * time.Second

// zombies measures, on this node's monotonic clock, how long things have had no place in the state. The zero value is
// ready.
type zombies struct {
	mu    sync.Mutex
	first map[[3]string]time.Time // by object, project and deployment
}

// ripe gives those that are older than zombieAge, and whether there are younger ones. The age of one that goes and comes
// back starts from zero.
func (s *zombies) ripe(found []inventory.Zombie) (out []inventory.Zombie, young bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, first := time.Now(), map[[3]string]time.Time{}
	for _, x := range found {
		key := [3]string{objectOf(x), x.Project, x.Deployment}
		at, ok := s.first[key]
		if !ok {
			at = now
		}
		first[key] = at
		if now.Sub(at) >= zombieAge {
			out = append(out, x)
		} else {
			young = true
		}
	}
	s.first = first
	return out, young
}

// findZombies gives what was seen and has had no place in the state for zombieAge. For younger things it asks the leader to
// look again when they are old enough.
func (a *Agent) findZombies(s *fsm.State, seen *sight) []inventory.Zombie {
	found := slices.DeleteFunc(a.unaccounted(s, seen), func(x inventory.Zombie) bool { return a.accounted(s, x, "") != "" })
	out, young := a.zombies.ripe(found)
	if young && a.cfg.Hint != nil {
		time.AfterFunc(zombieAge+time.Second, func() { a.cfg.Hint("", "the node has zombies") })
	}
	return out
}

// unaccounted lists what was seen, except the containers of deployments that are to run here.
func (a *Agent) unaccounted(s *fsm.State, seen *sight) (out []inventory.Zombie) {
	for _, x := range seen.remains {
		if x.Kind == inventory.ZombieContainer && a.runs(s, x.Deployment) && !a.twice(seen.apps, x) ||
			x.Kind == inventory.ZombieServer && a.usesServer(s, &fsm.Repair{Project: x.Project}) && !a.twice(seen.servers, x) {
			continue
		}
		out = append(out, x)
	}
	for project, deployments := range seen.releases {
		for _, id := range deployments {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieRelease, ID: id, Project: project, Deployment: id})
		}
	}
	slices.SortFunc(out, func(x, y inventory.Zombie) int { return strings.Compare(string(x.Kind)+x.ID, string(y.Kind)+y.ID) })
	return out
}

// runs reports whether the deployment is to have a container here.
func (a *Agent) runs(s *fsm.State, deployment string) bool {
	d := s.Deployment(deployment)
	return d != nil && d.Live() && d.Serves(a.cfg.Node)
}

// twice reports whether another container of the same part is there and the better one.
func (a *Agent) twice(all []inventory.ContainerState, x inventory.Zombie) bool {
	c := best(all, x.Project, x.Deployment, "")
	return c != nil && c.Container != x.ID && isOf(all, x.ID)
}

// accounted says why something has a place in the state or may get one soon, "" when it has none. The repair with the ID
// but does not count: it is the one that asks.
func (a *Agent) accounted(s *fsm.State, x inventory.Zombie, but string) string {
	if !hasDeployments(s) {
		return "the state has no deployments"
	}
	if a.settled.resumes(x.Project) {
		return "the node has just started"
	}
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if d.Project == x.Project {
			return "deployment " + d.ID + " is under way"
		}
	}
	for r := range s.PendingRepairs(a.cfg.Node) {
		if r.Project == x.Project && r.ID != but && !(r.Kind == fsm.RepairRemove && r.Object != objectOf(x)) {
			return "repair " + r.ID + " of the project is open"
		}
	}
	d := s.Deployment(x.Deployment)
	switch x.Kind {
	case inventory.ZombieRelease:
		if d != nil && d.Project == x.Project && d.Serves(a.cfg.Node) {
			return "deployment " + d.ID + " serves on this node"
		}
	case inventory.ZombieImage:
		if a.needsImage(append([]string{x.ID}, x.Also...), "") {
			return "a deployment needs it"
		}
	}
	return ""
}

func hasDeployments(s *fsm.State) bool {
	for range s.Deployments("") {
		return true
	}
	return false
}

// objectOf names a zombie as a repair does.
func objectOf(x inventory.Zombie) string { return string(x.Kind) + ":" + x.ID }

// removeZombie removes what a repair names, unless that has a place in the state by now.
func (a *Agent) removeZombie(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	kind, id, found := strings.Cut(r.Object, ":")
	if !found || id == "" || fsm.CheckName("project", r.Project) != nil {
		return errs.New(errs.BadCommand, "%q of project %q is not a kind of object that can be removed", r.Object, r.Project)
	}
	x := inventory.Zombie{Kind: inventory.ZombieKind(kind), ID: id, Project: r.Project, Deployment: r.Deployment}
	unlock, err := a.locks.Alone(ctx, r.Project, a.upkeep)
	if err != nil {
		return err
	}
	defer unlock()
	why, err := a.needed(ctx, x, r.ID)
	if err != nil {
		return err
	}
	if why != "" {
		report.Message = "not removed: " + why
		return nil
	}
	if err := fault.Point("agent.stray.before"); err != nil {
		return err
	}
	switch x.Kind {
	case inventory.ZombieRelease:
		err = a.removeRelease(ctx, r, x)
	case inventory.ZombieImage:
		err = a.cfg.Apps.Containers.RemoveImages(ctx, &fsm.Deployment{Project: x.Project}, func(names []string) bool {
			return !slices.Contains(names, x.ID) || a.needsImage(names, "")
		})
	default:
		d := a.cfg.Replica.State().Deployment(x.Deployment)
		if err = a.keepData(ctx, d); err == nil {
			err = a.cfg.Apps.Containers.RemoveZombie(ctx, x, a.graceOf(d))
		}
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", r.Object, err)
	}
	return fault.Point("agent.stray.after")
}

// needed says why what is to be removed has to stay, "" when nothing needs it: the state has a place for it, or it is the
// only container of what is to run.
func (a *Agent) needed(ctx context.Context, x inventory.Zombie, repair string) (string, error) {
	s := a.cfg.Replica.State()
	if why := a.accounted(s, x, repair); why != "" {
		return why, nil
	}
	var all []inventory.ContainerState
	var err error
	switch {
	case x.Kind == inventory.ZombieContainer && a.runs(s, x.Deployment):
		all, err = a.cfg.Apps.Containers.Containers(ctx, x.Project)
	case x.Kind == inventory.ZombieServer && a.usesServer(s, &fsm.Repair{Project: x.Project, ID: repair}):
		all, _, err = a.cfg.SiteServers.Servers(ctx, x.Project)
	default:
		return "", nil
	}
	if err != nil || a.twice(all, x) || !isOf(all, x.ID) {
		return "", err
	}
	return "no other container can replace it", nil
}

// removeRelease removes a release that does not serve here. The project's directory goes with its last release.
func (a *Agent) removeRelease(ctx context.Context, r *fsm.Repair, x inventory.Zombie) error {
	s := a.cfg.Replica.State()
	if err := a.leave(ctx, s, &fsm.Repair{ID: r.ID, Project: x.Project, Deployment: x.ID}); err != nil {
		return err
	}
	return a.cfg.Sites.Prune(ctx, x.Project, func(d string) bool { return d != x.ID })
}
