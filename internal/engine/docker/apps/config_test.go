package apps

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/networks"
	"kontiki/internal/engine/docker/volumes"
	"kontiki/internal/network"
)

// newRunner returns a Runner without images or helper containers.
func newRunner(api *client.Client, cfg engine.Config) *Runner {
	cli := &daemon.Client{API: api, Config: cfg}
	return New(cli, nil, volumes.New(cli, nil), containers.New(cli, nil, nil), networks.New(cli, nil, nil))
}

func TestComposeWorkerAndHostSettings(t *testing.T) {
	e := newRunner(nil, engine.Config{ClusterID: fsm.NewID(), NodeID: "n1"})
	want := func(port int, c fsm.Compose) daemon.Blueprint {
		d := &fsm.Deployment{ID: fsm.NewID(), Project: "shop", Spec: fsm.DefaultSpec()}
		d.Spec.Container.Port, d.Spec.Container.Compose = port, &c
		b, err := e.wantApp(d, nil, imageWith(t, `{"Config": {"ExposedPorts": {"80/tcp": {}, "443/tcp": {}}, "Healthcheck": {"Test": ["CMD", "check"]}}}`))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if b := want(0, fsm.Compose{Worker: true, NoImageHealthcheck: true}); len(b.Host.PortBindings) > 0 || hasTest(b.Config.Healthcheck.Test) {
		t.Errorf("worker: ports %v, health check %v", b.Host.PortBindings, b.Config.Healthcheck)
	}
	b := want(80, fsm.Compose{HostNetwork: true, CapDrop: []string{"ALL"}, CapAdd: []string{"NET_ADMIN"}})
	if got := daemon.HostEndpoint(b.Config.Labels, string(b.Host.NetworkMode)); got != "http://127.0.0.1:80" || len(b.Host.PortBindings) > 0 ||
		b.Config.Healthcheck != nil || !slices.Equal(b.Host.CapAdd, []string{"NET_ADMIN"}) {
		t.Errorf("host network: endpoint %q, %+v", got, b.Host)
	}
	if got := daemon.HostEndpoint(b.Config.Labels, "bridge"); got != "" {
		t.Errorf("an image's label routes requests to %s", got)
	}
}

func imageWith(t *testing.T, inspection string) (img image.InspectResponse) {
	t.Helper()
	if err := json.Unmarshal([]byte(inspection), &img); err != nil {
		t.Fatal(err)
	}
	return img
}

// onNetwork returns the blueprint of a service on the project network, for an engine with the given API version.
func onNetwork(t *testing.T, version, project, service string) daemon.Blueprint {
	t.Helper()
	api, err := client.NewClientWithOpts(client.WithHost("unix:///nonexistent"), client.WithVersion(version))
	if err != nil {
		t.Fatal(err)
	}
	e := newRunner(api, engine.Config{ClusterID: "CLUSTER", NodeID: "n1", Attach: func(context.Context, string) (network.Attachment, error) {
		return network.Attachment{Bridge: "id", Address: netip.MustParseAddr("10.210.4.2"), Router: netip.MustParseAddr("10.210.4.1")}, nil
	}})
	d := &fsm.Deployment{ID: fsm.NewID(), Project: project, Spec: fsm.DefaultSpec()}
	d.Service, d.Spec.Container.Compose = service, &fsm.Compose{Hostname: "db"}
	d.Spec.Network = fsm.Network{Private: true, Aliases: []string{"db"}, DNS: []string{"192.0.2.53"}}
	b, err := e.wantApp(d, nil, image.InspectResponse{})
	if err == nil {
		err = e.networks.JoinNetwork(t.Context(), d, &b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The engine resolves host names and aliases for all projects, before it asks the router.
func TestTheEngineGetsNoNameThatAUserChose(t *testing.T) {
	seen := map[string]bool{"db": true}
	for _, name := range [][2]string{{"shop", "db"}, {"blog", "db"}, {"shop", "api.example.org"}, {"shop", strings.Repeat("long_", 12)}} {
		b := onNetwork(t, "1.41", name[0], name[1])
		host := b.Config.Hostname
		if seen[host] || len(host) > 63 || strings.ContainsAny(host, "._") || host != onNetwork(t, "1.41", name[0], name[1]).Config.Hostname {
			t.Errorf("the host name of %v is %q: it must be a unique and stable label", name, host)
		}
		seen[host] = true
		if endpoint := b.Network.EndpointsConfig["kontiki-luster"]; len(endpoint.Aliases) > 0 || !slices.Equal(b.Host.DNS, []string{"10.210.4.1", "192.0.2.53"}) {
			t.Errorf("the aliases are %v, and the DNS servers %v", endpoint.Aliases, b.Host.DNS)
		}
	}
}

func TestTheHardwareAddressIsWhereTheEngineReadsIt(t *testing.T) {
	const mac = "02:4b:0a:d2:04:02"
	for version, want := range map[string][2]string{"1.41": {mac, ""}, "1.44": {"", mac}} {
		b := onNetwork(t, version, "shop", "db")
		//lint:ignore SA1019 older engines read it
		if got := [2]string{b.Config.MacAddress, b.Network.EndpointsConfig["kontiki-luster"].MacAddress}; got != want {
			t.Errorf("API %s: the container and the endpoint have %q, want %q", version, got, want)
		}
	}
}

// A volume that moves away and back has a new name, and the container that mounts it must not be mistaken for a wrong one.
func TestExpectedContainerFollowsTheVolumeGeneration(t *testing.T) {
	d := &fsm.Deployment{ID: fsm.NewID(), Project: "db"}
	d.Spec = fsm.DefaultSpec()
	d.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	var generation uint64
	e := newRunner(nil, engine.Config{ClusterID: "c1", NodeID: "n1", VolumeGeneration: func(string, string) uint64 { return generation }})
	e.imageConfigs[d.ID] = image.InspectResponse{ID: "sha256:1"}
	before, err := e.ExpectedContainer(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	generation++
	if after, err := e.ExpectedContainer(t.Context(), d); err != nil || after.Config == before.Config {
		t.Errorf("after the move, the expected container is still %+v: %v", after, err)
	}
}
