package network

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestPassthroughGetsAFreePortOfTheRouter(t *testing.T) {
	const host = "tls.example.org"
	c := joinedCluster(t)
	c.deploy("shop", "n1", false, "", fsmtest.PassthroughService(host), service("db", "1", fsm.Network{}))
	near, far := PlanFor(c.State(), "n1"), PlanFor(c.State(), "n2")
	if len(far.Ports) != 1 || far.Ports[0].Target != 443 || len(far.Ports[0].Backends) != 1 || c.containers()[far.Ports[0].Backends[0]].Service != "proxy" {
		t.Fatalf("the ports are %+v", far.Ports)
	}
	for _, w := range near.Workloads {
		if name := c.containers()[w.Addresses[0]].Service; slices.Contains(w.Allowed, far.Router()) != (name == "proxy") {
			t.Errorf("service %s allows %v", name, w.Allowed)
		}
	}
	if far.passthroughAddr("other", host).IsValid() {
		t.Error("another project gets the route")
	}
	ports := publisher{host: "127.0.0.1"}
	if ports.update(t.Context(), far); len(ports.listeners)+len(ports.taken) > 0 {
		t.Error("the node listens on the router's port")
	}
	before := far.passthroughAddr("shop", host)
	c.deployPlain("other", "n1", fsm.Network{Ports: []fsm.PublishedPort{{Port: int(before.Port()), Target: 1, Protocol: fsm.TCP}}})
	if after := PlanFor(c.State(), "n2").passthroughAddr("shop", host); !after.IsValid() || after == before {
		t.Errorf("another project publishes the port of %s, and the route is %s", before, after)
	}
}

// A client that ignores the end of the service's response must not hold its connection forever.
func TestPassthroughClientIsDisconnectedAfterTheServiceCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, clientSide := net.Pipe()
		service, serviceSide := net.Pipe()
		defer client.Close()
		_ = service.Close() // never fails for a pipe
		start := time.Now()
		splice(t.Context(), lingering{halfOpen{clientSide}}, halfOpen{serviceSide})
		if took := time.Since(start); took != clientCloseTimeout {
			t.Errorf("the connection ended after %s", took)
		}
	})
}

// halfOpen is a connection whose peer ignores CloseWrite.
type halfOpen struct{ net.Conn }

func (halfOpen) CloseWrite() error { return nil }

func TestAPreviewsTasksHaveNoRouteOutOfTheCluster(t *testing.T) {
	c, web := joinedCluster(t), service("web", "1", fsm.Network{})
	web.Spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	c.deploy("shop", "n1", false, "", web, service("db", "1", fsm.Network{}))
	c.deploy("shop", "n1", true, "web", web, service("db", "1", fsm.Network{}))
	var isolated []string
	for _, w := range PlanFor(c.State(), "n1").Workloads {
		if d := c.containers()[w.Addresses[0]]; w.Internal {
			isolated = append(isolated, fmt.Sprintf("%s of #%d", d.Service, d.Number))
		}
	}
	if !slices.Equal(isolated, []string{"web of #2"}) {
		t.Errorf("isolated: %q", isolated)
	}
}
