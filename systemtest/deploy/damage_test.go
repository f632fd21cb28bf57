//go:build faults

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// damagedCluster runs an application with two replicas and a site. Both receive continuous requests while the cluster
// is damaged.
type damagedCluster struct {
	*harness.Cluster
	shop, blog fsm.Deployment
	outside    string          // a directory that Kontiki does not own
	known      map[string]bool // repairs that were seen, by ID
	done       []doneDamage
}

// damage is a manual change that breaks a node serving the application.
type damage struct {
	name   string
	do     func(t *testing.T, c *damagedCluster, n *harness.Node)
	part   string // object of the repair; "" where none is needed, as after a restart
	blog   bool   // targets the site
	sample bool   // also done in a short run
}

// doneDamage is damage that was done and repaired.
type doneDamage struct {
	damage
	node, repair string
}

// damages are applied in order.
var damages = []damage{
	{name: "container killed", do: toContainer(dockertest.Kill), part: fsm.ObjectContainer, sample: true},
	{name: "current deleted", do: onDisk(func(s sitePaths) error { return os.Remove(s.current) }), part: fsm.ObjectCurrent, blog: true, sample: true},
	{name: "container removed", do: toContainer(dockertest.Remove), part: fsm.ObjectContainer, sample: true},
	{name: "current dangling", do: onDisk(func(s sitePaths) error { return s.lead(s.current, "releases/nowhere") }), part: fsm.ObjectCurrent, blog: true},
	{name: "container paused", do: toContainer(dockertest.Pause), part: fsm.ObjectContainer, sample: true},
	{name: "current pointing outside", do: onDisk(func(s sitePaths) error { return s.lead(s.current, s.outside) }), part: fsm.ObjectCurrent, blog: true, sample: true},
	{name: "container renamed", do: renamed, part: fsm.ObjectContainer},
	{name: "webroot link deleted", do: onDisk(func(s sitePaths) error { return os.Remove(s.webroot) }), part: fsm.ObjectWebroot, blog: true, sample: true},
	{name: "container disconnected", do: toContainer(dockertest.Disconnect), part: fsm.ObjectContainer},
	{name: "webroot link pointing outside", do: onDisk(func(s sitePaths) error { return s.lead(s.webroot, s.outside) }), part: fsm.ObjectWebroot, blog: true},
	{name: "leader killed", do: func(t *testing.T, c *damagedCluster, _ *harness.Node) { restart(t, c, c.Leader(t)) }, sample: true},
	{name: "release deleted", do: onDisk(func(s sitePaths) error { return os.RemoveAll(s.release) }), part: fsm.ObjectRelease, blog: true, sample: true},
	{name: "start page deleted", do: onDisk(func(s sitePaths) error { return os.Remove(filepath.Join(s.release, "index.html")) }), part: fsm.ObjectRelease, blog: true, sample: true},
	{name: "container and image deleted", do: withoutImage, part: fsm.ObjectContainer},
	{name: "page of the release altered", do: onDisk(func(s sitePaths) error { return s.write("something longer than it was") }), part: fsm.ObjectRelease, blog: true},
	{name: "node killed", do: restart, sample: true},
	{name: "site's server killed", do: toServer(dockertest.Kill), part: fsm.ObjectContainer, blog: true},
	{name: "page altered without changing its size", do: onDisk(func(s sitePaths) error { return s.write("PAGE 0 OF BLOG\n") }), part: fsm.ObjectDeep, blog: true},
	{name: "engine restarted", do: func(t *testing.T, _ *damagedCluster, n *harness.Node) { n.Daemon.Stop(); n.Daemon.Restart(t) }},
	{name: "site's server removed", do: toServer(dockertest.Remove), part: fsm.ObjectContainer, blog: true},
	{name: "node rebooted", do: func(t *testing.T, c *damagedCluster, n *harness.Node) {
		n.Kill(t)
		n.Daemon.Stop()
		n.Daemon.Restart(t)
		n.Start(t)
		c.AwaitReady(t, n)
	}},
}

// sitePaths holds the site's paths on a node.
type sitePaths struct{ current, webroot, release, outside string }

// lead atomically points a symlink at a new target.
func (s sitePaths) lead(link, target string) error {
	temp := filepath.Join(filepath.Dir(link), ".by-hand")
	if err := os.Symlink(target, temp); err != nil {
		return err
	}
	return os.Rename(temp, link)
}

func (s sitePaths) write(page string) error {
	return os.WriteFile(filepath.Join(s.release, "pages", "page-0.html"), []byte(page), 0o644)
}

func (c *damagedCluster) site(n *harness.Node) sitePaths {
	return sitePaths{current: n.Data("static", "blog", "current"), webroot: n.Data("www", "blog"),
		release: n.Data("static", "blog", "releases", c.blog.ID), outside: c.outside}
}

func onDisk(do func(s sitePaths) error) func(*testing.T, *damagedCluster, *harness.Node) {
	return func(t *testing.T, c *damagedCluster, n *harness.Node) {
		t.Helper()
		if err := do(c.site(n)); err != nil {
			t.Fatal(err)
		}
	}
}

func toContainer(do func(t testing.TB, host, name string)) func(*testing.T, *damagedCluster, *harness.Node) {
	return func(t *testing.T, c *damagedCluster, n *harness.Node) {
		t.Helper()
		do(t, n.EngineHost, c.container(t, n))
	}
}

func toServer(do func(t testing.TB, host, name string)) func(*testing.T, *damagedCluster, *harness.Node) {
	return func(t *testing.T, c *damagedCluster, n *harness.Node) {
		t.Helper()
		do(t, n.EngineHost, c.OnlyContainer(t, n.EngineHost, "kontiki.node="+n.Name, "kontiki.role=static", "kontiki.project=blog"))
	}
}

func renamed(t *testing.T, c *damagedCluster, n *harness.Node) {
	name := c.container(t, n)
	dockertest.Rename(t, n.EngineHost, name, name+"-by-hand")
}

func withoutImage(t *testing.T, c *damagedCluster, n *harness.Node) {
	dockertest.Remove(t, n.EngineHost, c.container(t, n))
	dockertest.RemoveImage(t, n.EngineHost, strings.TrimPrefix(c.shop.Artifact.Image.ID, "sha256:"))
}

// restart kills a node and starts it.
func restart(t *testing.T, c *damagedCluster, n *harness.Node) {
	n.Kill(t)
	n.Start(t)
	c.AwaitReady(t, n)
}

// container returns the application's only container on a node.
func (c *damagedCluster) container(t testing.TB, n *harness.Node) string {
	t.Helper()
	return c.OnlyContainer(t, n.EngineHost, "kontiki.node="+n.Name, "kontiki.deployment="+c.shop.ID)
}

// startDamaged starts the cluster and deploys the application and the site. Without engines all nodes use the machine's.
func startDamaged(t *testing.T, engines []*dockertest.Daemon) *damagedCluster {
	t.Helper()
	o := harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"full_pass": "5s", "deep_pass": "8s", "node_away": "1s", "node_lost": "10m"}} // no replica moves to another node
	hosts := []string{""}
	if engines != nil {
		o.Engines, hosts = nil, nil
		for _, e := range engines {
			o.Engines, hosts = append(o.Engines, e.Host), append(hosts, e.Host)
		}
	}
	c := &damagedCluster{Cluster: harness.StartCluster(t, 3, o), outside: harness.RunDir(t), known: map[string]bool{}}
	for i, n := range c.Nodes {
		if engines != nil {
			n.EngineHost, n.Daemon = engines[i].Host, engines[i]
		}
		n.AddForeignFiles(t, "blog")
	}
	if err := os.WriteFile(filepath.Join(c.outside, "index.html"), []byte(harness.ForeignText), 0o644); err != nil {
		t.Fatal(err)
	}
	image := "kontiki-systemtest/damage-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":1"
	for _, h := range hosts {
		dockertest.Load(t, h, dockertest.Image{Tag: image, Env: []string{"VERSION=shop"}, Ports: []string{"8080/tcp"}})
	}
	c.shop = c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{Replicas: new(fsm.Replicas(2)), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	c.blog = c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	return c
}

// try damages a node and waits until that is repaired.
func (c *damagedCluster) try(t *testing.T, x damage, n *harness.Node) {
	t.Helper()
	began := time.Now()
	x.do(t, c, n)
	s := doneDamage{damage: x, node: n.Name}
	if x.part != "" {
		harness.Await(t, x.name+" on node "+n.Name+" to be mended", 120*time.Second, func() (err error) { s.repair, err = c.repairOf(t, x, n, began); return err })
	}
	harness.Await(t, "node "+n.Name+" to be as it was", 60*time.Second, func() error { return c.intact(t, n) })
	c.done = append(c.done, s)
	t.Logf("%s on node %s: repaired after %s", x.name, n.Name, time.Since(began).Round(time.Millisecond))
}

// repairOf returns the ID of the new repair that fixed the damage.
func (c *damagedCluster) repairOf(t testing.TB, x damage, n *harness.Node, began time.Time) (string, error) {
	all, err := c.AllRepairs(t)
	if err != nil {
		return "", err
	}
	project := "shop"
	if x.blog {
		project = "blog"
	}
	for _, r := range all {
		if r.Node == n.Name && r.Project == project && x.repairedBy(r) && !c.known[r.ID] && int64(r.OrderedAt) >= began.UnixMilli() && r.State == fsm.StepDone {
			for _, r := range all {
				c.known[r.ID] = true
			}
			return r.ID, nil
		}
	}
	return "", fmt.Errorf("of %d repairs none is that", len(all))
}

// repairedBy reports whether a repair fixes the damage. A deep pass may find an altered release first.
func (x damage) repairedBy(r fsm.Repair) bool {
	return r.Kind == fsm.RepairRestart && x.part == fsm.ObjectContainer ||
		r.Kind == fsm.RepairPlace && (r.Object == x.part || r.Object == fsm.ObjectDeep && x.part == fsm.ObjectRelease)
}

// intact returns an error unless a node has the expected containers and files.
func (c *damagedCluster) intact(t testing.TB, n *harness.Node) error {
	found := dockertest.ListAll(t, n.EngineHost).Containers
	want := map[string]bool{"static ": true}
	if c.shop.Serves(n.Name) {
		want["app "+c.shop.ID] = true
	}
	for _, x := range found {
		l, name := x.Labels, strings.TrimPrefix(x.Names[0], "/")
		if l["kontiki.cluster"] != c.ID || l["kontiki.node"] != n.Name || l["kontiki.managed"] != "true" {
			continue
		}
		key := l["kontiki.role"] + " " + l["kontiki.deployment"]
		if !want[key] || x.State != "running" || !strings.HasPrefix(name, "kontiki-") || strings.HasSuffix(name, "-by-hand") {
			return fmt.Errorf("there is container %s of %q, which is %s", name, key, x.State)
		}
		delete(want, key)
	}
	if len(want) > 0 {
		return fmt.Errorf("there is no container of %v", want)
	}
	if err := n.Linked("blog", c.blog.ID); err != nil {
		return err
	}
	page, err := os.ReadFile(filepath.Join(c.site(n).release, "pages", "page-0.html"))
	if err == nil && string(page) != "page 0 of blog\n" {
		err = fmt.Errorf("a page says %q", page)
	}
	return err
}

// TestDamageByHandIsRepaired applies each entry of damages and waits for its repair. No request fails, except for the
// site while its pages are deleted. The repair list records the location, object and reason for each. With
// KONTIKI_FAULTS=all, each node has its own engine and there are two rounds.
func TestDamageByHandIsRepaired(t *testing.T) {
	var engines []*dockertest.Daemon
	rounds := 1
	if harness.FullRun() {
		rounds = 2
		for range 3 {
			engines = append(engines, dockertest.Start(t))
		}
	}
	c := startDamaged(t, engines)
	foreign := dockertest.Create(t, c.Nodes[0].EngineHost, "by-hand-"+strings.ToLower(c.ID), c.shop.Source.Image.Reference, map[string]string{"kontiki.cluster": c.ID, "kontiki.project": "shop"})
	users := []*harness.Prober{harness.Probe(t, c.Cluster, "shop", 2, 20*time.Millisecond), harness.Probe(t, c.Cluster, "blog", 2, 20*time.Millisecond)}
	users[0].Allow("shop")
	users[1].Allow("blog")
	for round := range rounds {
		for i, x := range damages {
			if !harness.FullRun() && !x.sample {
				continue
			}
			n := c.Node(c.shop.Instances[(round+i)%2].Node) // the other one in the second round: repeated repairs of one replica are delayed
			if x.part == fsm.ObjectRelease {                // deleted pages return 404 until they are restored
				users[1].Rest(t)
			}
			if !t.Run(x.name, func(t *testing.T) { c.try(t, x, n) }) {
				t.FailNow()
			}
			users[1].Allow("blog")
		}
	}
	for _, u := range users {
		t.Logf("%d requests of %s", u.Check(t), u.Host)
	}
	c.checkRepairs(t)
	if got := dockertest.Containers(t, c.Nodes[0].EngineHost, "kontiki.cluster="+c.ID, "kontiki.project=shop"); !slices.Contains(got, "by-hand-"+strings.ToLower(c.ID)) {
		t.Errorf("somebody else's container %s is gone; there are %v", foreign, got)
	}
	if b, err := os.ReadFile(filepath.Join(c.outside, "index.html")); err != nil || string(b) != harness.ForeignText {
		t.Errorf("what links were led to is %q, %v", b, err)
	}
	for _, n := range c.Nodes {
		n.CheckForeignFiles(t, "blog")
	}
	c.AwaitEqual(t)
}

// checkRepairs waits for the last repairs and compares the list of repairs with the damage that was done.
func (c *damagedCluster) checkRepairs(t *testing.T) {
	t.Helper()
	var all []fsm.Repair
	harness.Await(t, "every repair to be done", 60*time.Second, func() (err error) {
		all, err = c.AllRepairs(t)
		if open := slices.IndexFunc(all, func(r fsm.Repair) bool { return r.State != fsm.StepDone }); err == nil && open >= 0 {
			err = fmt.Errorf("there is %+v", all[open])
		}
		return err
	})
	byID := map[string]fsm.Repair{}
	for _, r := range all {
		byID[r.ID] = r
		if r.Kind == fsm.RepairRemove || r.Kind == fsm.RepairCleanup {
			t.Errorf("there is a repair that nothing calls for: %+v", r)
		}
	}
	for _, s := range c.done {
		r := byID[s.repair]
		if s.part == "" {
			continue
		}
		if r.Node != s.node || r.Reason == "" || r.FinishedAt < r.OrderedAt || r.FinishedAt == 0 {
			t.Errorf("of %q on node %s the list says %+v", s.name, s.node, r)
		}
		t.Logf("%s on %s: %s %s of %s, because %s; it took %s", s.name, s.node, r.Kind, r.Object, r.Project, r.Reason, fsm.Millis(r.FinishedAt-r.OrderedAt).Std())
	}
	t.Logf("damaged %d times, %d repairs", len(c.done), len(all))
}
