package provision

import (
	"net"
	"strings"
	"testing"
	"time"

	"kontiki/internal/base/loopback"
)

func TestPortCheckNoticesAnotherMachineAtAnAddress(t *testing.T) {
	for expected, want := range map[string]string{"b": "", "c": "cannot reach 127.0.0.3 on"} {
		address, err := loopback.Address()
		if err != nil {
			t.Fatal(err)
		}
		at, err := net.ResolveTCPAddr("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		ports, within := []Port{{"tcp", at.Port}, {"udp", at.Port}}, time.Minute
		if want != "" {
			within = 300 * time.Millisecond
		}
		other := make(chan error)
		go func() {
			other <- PortCheck{ID: "b", Listen: "127.0.0.3", Ports: ports, Peers: map[string]string{"127.0.0.2": "a"}, Within: within}.Run(t.Context())
		}()
		err = PortCheck{ID: "a", Listen: "127.0.0.2", Ports: ports, Peers: map[string]string{"127.0.0.3": expected}, Within: within}.Run(t.Context())
		if theirs := <-other; want == "" && (err != nil || theirs != nil) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("expecting machine %s: %v, and there: %v", expected, err, theirs)
		}
	}
}
