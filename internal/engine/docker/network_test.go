package docker

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/network"
)

// onNetwork returns the blueprint of a service on the project network, for an engine with the given API version.
func onNetwork(t *testing.T, version, project, service string) blueprint {
	t.Helper()
	api, err := client.NewClientWithOpts(client.WithHost("unix:///nonexistent"), client.WithVersion(version))
	if err != nil {
		t.Fatal(err)
	}
	e := &Engine{api: api, cfg: engine.Config{ClusterID: "CLUSTER", NodeID: "n1", Attach: func(context.Context, string) (network.Attachment, error) {
		return network.Attachment{Bridge: "id", Address: netip.MustParseAddr("10.210.4.2"), Router: netip.MustParseAddr("10.210.4.1")}, nil
	}}}
	d := &fsm.Deployment{ID: fsm.NewID(), Project: project, Spec: fsm.DefaultSpec()}
	d.Service, d.Spec.Container.Compose = service, &fsm.Compose{Hostname: "db"}
	d.Spec.Network = fsm.Network{Private: true, Aliases: []string{"db"}, DNS: []string{"192.0.2.53"}}
	b, err := e.wantApp(d, nil, image.InspectResponse{})
	if err == nil {
		err = e.joinNetwork(t.Context(), d, &b)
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
		host := b.config.Hostname
		if seen[host] || len(host) > 63 || strings.ContainsAny(host, "._") || host != onNetwork(t, "1.41", name[0], name[1]).config.Hostname {
			t.Errorf("the host name of %v is %q: it must be a unique and stable label", name, host)
		}
		seen[host] = true
		if endpoint := b.network.EndpointsConfig["kontiki-luster"]; len(endpoint.Aliases) > 0 || !slices.Equal(b.host.DNS, []string{"10.210.4.1", "192.0.2.53"}) {
			t.Errorf("the aliases are %v, and the DNS servers %v", endpoint.Aliases, b.host.DNS)
		}
	}
}

func TestTheHardwareAddressIsWhereTheEngineReadsIt(t *testing.T) {
	const mac = "02:4b:0a:d2:04:02"
	for version, want := range map[string][2]string{"1.41": {mac, ""}, "1.44": {"", mac}} {
		b := onNetwork(t, version, "shop", "db")
		//lint:ignore SA1019 older engines read it
		if got := [2]string{b.config.MacAddress, b.network.EndpointsConfig["kontiki-luster"].MacAddress}; got != want {
			t.Errorf("API %s: the container and the endpoint have %q, want %q", version, got, want)
		}
	}
}
