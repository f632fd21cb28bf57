package server

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/loopback"
	"kontiki/node"
)

// A --dev node uses the default ports if they are free, and always uses explicitly configured ones.
func TestAddressesOfADevNode(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	given, err := loopback.Address()
	if err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{IngressAddr: ":7443"}
	if err := devAddresses(&cfg, node.Identity{APIAddr: l.Addr().String(), ClusterAddr: given}); err != nil {
		t.Fatal(err)
	}
	if cfg.APIAddr == l.Addr().String() || cfg.ClusterAddr == given || cfg.IngressAddr != ":7443" || portOf(cfg.IngressTLSAddr) == "7443" {
		t.Errorf("%+v", cfg)
	}
	for _, addr := range []string{cfg.APIAddr, cfg.ClusterAddr, cfg.IngressTLSAddr} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Error(err)
			continue
		}
		_ = l.Close() // free the port
	}
}

// A persistent cluster's token is exported with its CA, so it is never sent to a later server at the same address. A
// temporary cluster's token ends with the cluster.
func TestExportsOfADevNode(t *testing.T) {
	for data, want := range map[string]string{
		"":           "\n  export KONTIKI_SERVER=http://127.0.0.1:7400\n  export KONTIKI_TOKEN=kt_x\n\n",
		"playground": "\n  export KONTIKI_SERVER=https://127.0.0.1:7400\n  export KONTIKI_TOKEN=kt_x\n  export KONTIKI_CA=abc\n\n",
	} {
		var messages bytes.Buffer
		s := &serverCmd{app: &cli.App{Err: &messages}}
		if err := s.printDevUsage(Info{API: "127.0.0.1:7400", Token: "kt_x", Data: data, fingerprint: "abc"}); err != nil || !strings.Contains(messages.String(), want) {
			t.Errorf("with data in %q it prints %s (%v)", data, &messages, err)
		}
	}
}
