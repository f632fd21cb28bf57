//go:build bench

package bench

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	dockerclient "github.com/docker/docker/client"
	"github.com/docker/go-connections/nat"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const (
	redeploys  = 25                   // per kind, interleaved so that background load affects all equally
	warmUps    = 2                    // initial redeploys that are not counted
	benchPause = 5 * time.Millisecond // interval for polling the new version
)

// direct deploys to an engine without Kontiki.
type direct struct {
	*dockerclient.Client
	t      *testing.T
	image  string
	before string // container
}

func newDirect(t *testing.T, host, image string) *direct {
	t.Helper()
	opts := []dockerclient.Opt{dockerclient.FromEnv, dockerclient.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, dockerclient.WithHost(host))
	}
	cl, err := dockerclient.NewClientWithOpts(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // nothing depends on it
	return &direct{Client: cl, t: t, image: image}
}

// answered polls the address until it responds with the version.
func answered(t *testing.T, address, host, version string) {
	t.Helper()
	c := benchClient()
	defer c.CloseIdleConnections()
	deadline := time.Now().Add(time.Minute)
	for {
		if got, err := page(c, address, host); err == nil && got == version {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("version %s does not answer: %q, %v", version, got, err)
		}
		time.Sleep(benchPause)
	}
}

func page(c *http.Client, address, host string) (string, error) {
	status, body, err := harness.Fetch(c, &harness.Node{IngressAddr: address}, host)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("status %d: %.200s", status, body)
	}
	return body, err
}

// redeploy starts a container as docker run does and returns the time until it responds. It then removes the previous
// container.
func (d *direct) redeploy(version string) time.Duration {
	d.t.Helper()
	began := time.Now()
	made, err := d.ContainerCreate(d.t.Context(), &container.Config{Image: d.image, Env: []string{"VERSION=" + version},
		ExposedPorts: nat.PortSet{"8080/tcp": {}}}, &container.HostConfig{PortBindings: nat.PortMap{"8080/tcp": {{HostIP: "127.0.0.1"}}}}, nil, nil, "")
	if err == nil {
		d.t.Cleanup(func() { d.remove(made.ID) })
		err = d.ContainerStart(d.t.Context(), made.ID, container.StartOptions{})
	}
	if err != nil {
		d.t.Fatal(err)
	}
	c, err := d.ContainerInspect(d.t.Context(), made.ID)
	if err != nil {
		d.t.Fatal(err)
	}
	address := net.JoinHostPort("127.0.0.1", c.NetworkSettings.Ports["8080/tcp"][0].HostPort)
	answered(d.t, address, "x", version)
	took := time.Since(began)
	if d.before != "" {
		d.remove(d.before)
	}
	d.before = made.ID
	return took
}

func (d *direct) remove(id string) {
	err := d.ContainerRemove(context.Background(), id, container.RemoveOptions{Force: true})
	if err != nil && !cerrdefs.IsNotFound(err) {
		d.t.Error(err)
	}
}

// measureRedeploy deploys the image to a single-node cluster. It returns the time until a following client sees the deployment
// active, and the time until the ingress serves it. It waits for the previous deployment to be removed.
func measureRedeploy(t *testing.T, c *harness.Cluster, image, version string) (active, answer time.Duration) {
	t.Helper()
	before := ""
	if p, err := c.Client(t).Project(t.Context(), "shop"); err == nil {
		before = p.Active
	}
	ended := make(chan time.Duration, 1)
	began := time.Now()
	go func() {
		answered(t, c.Nodes[0].IngressAddr, harness.Host("shop"), version)
		ended <- time.Since(began)
	}()
	d := c.DeployImage(t, "shop", image, api.Spec{Port: new(8080), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}})
	status := fsm.Status("")
	if err := c.Client(t).Follow(t.Context(), d.ID, 0, func(e api.Event) error { status = e.Status; return nil }); err != nil || status != fsm.StatusActive {
		t.Fatalf("deployment %s ended %s: %v", d.ID, status, err)
	}
	active = time.Since(began)
	answer = <-ended
	if before != "" {
		harness.Await(t, "the container before is gone", time.Minute, func() error {
			if found := dockertest.Containers(t, engineOf(c.Nodes[0]), "kontiki.deployment="+before); len(found) > 0 {
				return fmt.Errorf("there is %v", found)
			}
			return nil
		})
	}
	return active, answer
}

// engineOf returns the host of the node's Docker engine.
func engineOf(n *harness.Node) string { return n.Engine[len(n.Engine)-1] }

// times is a list of measurements.
type times []time.Duration

func (s *times) add(d time.Duration, counts bool) {
	if counts {
		*s = append(*s, d)
	}
}

// inTurn redeploys each version with every kind, rotating which kind goes first.
func inTurn(kinds ...func(version string, counts bool)) {
	for i := range redeploys + warmUps {
		for k := range kinds {
			kinds[(i+k)%len(kinds)](fmt.Sprint("v", i), i >= warmUps)
		}
	}
}

func (s times) p(share float64) time.Duration {
	sorted := slices.Clone(s)
	slices.Sort(sorted)
	return sorted[int(share*float64(len(sorted)-1)+0.5)].Round(time.Millisecond)
}

// shares are the quantiles that are shown. The lowest is the least affected by other load, and the p90 shows what Kontiki
// sometimes does slowly. The targets are for the median.
var shares = []float64{0.1, middle, 0.9}

const middle = 0.5

func ratio(ours, theirs times, share float64) string {
	return fmt.Sprintf("%.2fx", float64(ours.p(share))/float64(theirs.p(share)))
}

func load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return err.Error()
	}
	return string(b[:bytes.IndexByte(b, ' ')])
}

func TestBenchRedeploy(t *testing.T) {
	c := harness.StartCluster(t, 1, withDefaults(1))
	name := harness.AppImage(t, "one")
	bare := newDirect(t, "", name)
	var direct, active, answer times
	inTurn(func(version string, counts bool) {
		direct.add(bare.redeploy(version), counts)
	}, func(version string, counts bool) {
		a, b := measureRedeploy(t, c, name, version)
		active.add(a, counts)
		answer.add(b, counts)
	})
	header(fmt.Sprintf("Redeploy of an image that is there, one node: Kontiki against docker create + start + answers, %d each, load %s", redeploys, load()),
		"", "kontiki", "bare", "ratio", "target", "")
	for _, share := range shares {
		limit := direct.p(share)*13/10 + 100*time.Millisecond
		for _, r := range []struct {
			what string
			got  times
		}{{"active", active}, {"answer", answer}} {
			row(fmt.Sprintf("%s, p%.0f", r.what, 100*share), r.got.p(share), direct.p(share), ratio(r.got, direct, share), "1.3x + 100ms", "= "+limit.Round(time.Millisecond).String())
			if share == middle {
				atMost(t, "the median until "+r.what, r.got.p(share), limit)
			}
		}
	}
}

// service is a service of a one-node Swarm.
type service struct {
	*direct
	id string
}

// startSwarm puts the engine in Swarm mode until the test ends, and starts the first version of the service.
func startSwarm(t *testing.T, host, image string) *service {
	t.Helper()
	s := &service{direct: newDirect(t, host, image)}
	_, err := s.SwarmInit(t.Context(), swarm.InitRequest{ListenAddr: "127.0.0.1:0", AdvertiseAddr: "127.0.0.1", DataPathAddr: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx := context.Background()
		_ = s.ServiceRemove(ctx, s.id) // it may not exist
		if err := s.SwarmLeave(ctx, true); err != nil {
			t.Error(err)
		}
		_ = s.NetworkRemove(ctx, "docker_gwbridge") // it outlives the Swarm, and this engine
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	address := s.started(ctx, "none")
	made, err := s.ServiceCreate(t.Context(), s.spec("none"), swarm.ServiceCreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s.id = made.ID
	s.answers(ctx, address, "none")
	return s
}

// spec returns the equivalent of docker service create --publish mode=host,target=8080 --update-order start-first. In
// host mode a port maps to one task, whereas the routing mesh would also route to the old task.
func (s *service) spec(version string) swarm.ServiceSpec {
	return swarm.ServiceSpec{Name: "shop",
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: s.image, Env: []string{"VERSION=" + version}},
			RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny}},
		UpdateConfig: &swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst, Monitor: time.Second},
		EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 8080, Protocol: swarm.PortConfigProtocolTCP, PublishMode: swarm.PortConfigPublishModeHost}}}}
}

// started sends the address of the version's container as soon as it starts. It uses engine events, because Swarm
// reports the start later and polling would slow the engine down.
func (s *service) started(ctx context.Context, version string) <-chan string {
	told, failed := s.Events(ctx, events.ListOptions{Filters: filters.NewArgs(filters.Arg("type", "container"), filters.Arg("event", "start"))})
	address := make(chan string, 1)
	go func() {
		for {
			select {
			case e := <-told:
				c, err := s.ContainerInspect(ctx, e.Actor.ID)
				if err != nil || !slices.Contains(c.Config.Env, "VERSION="+version) {
					continue
				}
				for _, b := range c.NetworkSettings.Ports["8080/tcp"] {
					address <- net.JoinHostPort("127.0.0.1", b.HostPort)
					return
				}
			case <-failed:
				return
			}
		}
	}()
	return address
}

// answers waits until the address responds with the version.
func (s *service) answers(ctx context.Context, address <-chan string, version string) {
	s.t.Helper()
	select {
	case at := <-address:
		answered(s.t, at, "x", version)
	case <-ctx.Done():
		s.t.Fatalf("version %s is not started", version)
	}
}

// redeploy updates the service and returns the time until the new version responds. It waits for the update to
// complete.
func (s *service) redeploy(version string) time.Duration {
	s.t.Helper()
	now, _, err := s.ServiceInspectWithRaw(s.t.Context(), s.id, swarm.ServiceInspectOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	address := s.started(ctx, version)
	began := time.Now()
	if _, err := s.ServiceUpdate(s.t.Context(), s.id, now.Version, s.spec(version), swarm.ServiceUpdateOptions{}); err != nil {
		s.t.Fatal(err)
	}
	s.answers(ctx, address, version)
	took := time.Since(began)
	harness.Await(s.t, "the update is over", time.Minute, func() error {
		now, _, err := s.ServiceInspectWithRaw(s.t.Context(), s.id, swarm.ServiceInspectOptions{})
		if err == nil && (now.UpdateStatus == nil || now.UpdateStatus.State != swarm.UpdateStateCompleted) {
			err = fmt.Errorf("it is %+v", now.UpdateStatus)
		}
		return err
	})
	return took
}

func TestBenchRedeployAgainstSwarm(t *testing.T) {
	e := dockertest.Start(t)
	name := harness.AppImage(t, "one", e.Host)
	s := startSwarm(t, e.Host, name)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{e.Host}, AutoEngine: true})
	var ours, theirs, direct times
	inTurn(func(version string, counts bool) {
		_, answer := measureRedeploy(t, c, name, version)
		ours.add(answer, counts)
	}, func(version string, counts bool) {
		theirs.add(s.redeploy(version), counts)
	}, func(version string, counts bool) {
		direct.add(s.direct.redeploy(version), counts)
	})
	header(fmt.Sprintf("Redeploy to the first answer, one node: Kontiki against docker service update, start-first, %d each, load %s", redeploys, load()),
		"", "kontiki", "Swarm", "ratio", "target", "engine alone")
	for _, share := range shares {
		row(fmt.Sprintf("p%.0f", 100*share), ours.p(share), theirs.p(share), ratio(ours, theirs, share), "0.70x", direct.p(share))
	}
	// This fails on a busy machine, where the engine alone takes longer than the target. Measure again then; do not skip it.
	atMost(t, "the median", ours.p(middle), theirs.p(middle)*7/10)
}
