package docker

import (
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

// checkRestrictedRawSockets only creates sockets and sets options in the container. It sends no packets.
func checkRestrictedRawSockets(t *testing.T, e *Engine, configure func(*fsm.Spec)) {
	inst := e.ensureApp(t, e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}}, configure), nil)
	const allowed, denied = "200 ", "403 operation not permitted\n"
	for _, c := range []struct{ name, args, want string }{
		{"ping", "2,3,1", allowed},
		{"ping with SOCK_CLOEXEC", "2,0x80003,1", allowed},
		{"netlink", "16,3,0", allowed},
		{"IP_TTL", "2,3,1,0,2", allowed},
		{"IP_RECVERR", "2,3,1,0,11", allowed},
		{"SO_BROADCAST", "2,3,1,1,6", allowed},
		{"TCP_CORK, which has the number of IP_HDRINCL", "2,1,0,6,3", allowed},
		{"IPV6_V6ONLY", "10,1,0,41,26", allowed},
		{"AF_PACKET", "17,3,0", denied},
		{"AF_PACKET with SOCK_DGRAM", "17,2,0", denied},
		{"SOCK_PACKET", "2,10,0", denied},
		{"AF_XDP", "44,3,0", denied},
		{"IPPROTO_RAW", "2,3,255", denied},
		{"ICMPv6", "10,3,58", denied},
		{"IP_HDRINCL", "2,3,1,0,3", denied},
		{"IP_HDRINCL with upper bits", "2,3,1,0x100000000,0x100000003", denied},
		{"IP_TRANSPARENT", "2,2,0,0,19", denied},
		{"IPV6_TRANSPARENT", "10,2,0,41,75", denied},
	} {
		if got := respond(t, inst.Endpoint+"/socket?args="+c.args); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestNetRawCannotSpoofAnAddress(t *testing.T) {
	t.Parallel()
	checkRestrictedRawSockets(t, open(t), func(s *fsm.Spec) { s.Container.Runtime.CapAdd = []string{"NET_RAW"} })
}

func TestSystemNetRawOfAServiceOnTheNewestEngine(t *testing.T) {
	t.Parallel()
	host := dockertest.StartRelease(t, dockertest.Forky, true).Host
	checkRestrictedRawSockets(t, open(t, func(c *engine.Config) { c.Host = host }), func(s *fsm.Spec) {
		s.Container.Compose = &fsm.Compose{CapAdd: []string{"NET_RAW"}}
	})
}
