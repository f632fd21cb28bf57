package node

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"kontiki/errs"
)

func TestOpenRejectsACorruptDataDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(cfg Config) error
		code  errs.Code
	}{
		"no identity":            {func(cfg Config) error { return os.Remove(cfg.path("identity.json")) }, errs.NotFound},
		"broken identity":        {func(cfg Config) error { return os.WriteFile(cfg.path("identity.json"), []byte("{"), 0o600) }, errs.StateCorrupt},
		"another node's keys":    {func(cfg Config) error { return rename(cfg, "n9") }, errs.IdentityMismatch},
		"another node's log":     {func(cfg Config) error { return os.WriteFile(cfg.path("raft", "owner"), []byte("c n9 x\n"), 0o600) }, errs.IdentityMismatch},
		"a log without an owner": {func(cfg Config) error { return os.Remove(cfg.path("raft", "owner")) }, errs.IdentityMismatch},
		"a damaged key":          {corruptKey, errs.StateCorrupt},
		"an empty log":           {func(cfg Config) error { return os.RemoveAll(cfg.path("raft")) }, errs.StateCorrupt},
		"a truncated log":        {func(cfg Config) error { return os.Truncate(cfg.path("raft", "raft.db"), 8192) }, errs.StateCorrupt},
		"a zero-length log":      {func(cfg Config) error { return os.Truncate(cfg.path("raft", "raft.db"), 0) }, errs.StateCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, _ := initNode(t, "n1")
			if err := c.spoil(cfg); err != nil {
				t.Fatal(err)
			}
			_, err := Open(t.Context(), cfg)
			if errs.CodeOf(err) != c.code || errs.From(err).Hint == "" {
				t.Fatalf("%v, code %s", err, errs.CodeOf(err))
			}
		})
	}
}

func corruptKey(cfg Config) error {
	files, err := filepath.Glob(cfg.path(secretsDir, "*.key"))
	if err != nil || len(files) != 1 {
		return fmt.Errorf("the keys are %v: %w", files, err)
	}
	return os.Truncate(files[0], 40)
}

func rename(cfg Config, id string) error {
	identity, err := LoadIdentity(cfg.DataDir)
	if err != nil {
		return err
	}
	identity.NodeID = id
	return identity.save(cfg.DataDir)
}

func TestFailedInitLeavesNoFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	for name, o := range map[string]InitOptions{
		"name":      {Config: config(dir), NodeID: "N 1"},
		"engine":    {Config: Config{DataDir: dir, Engine: "magic"}, NodeID: "n1"},
		"port":      {Config: Config{DataDir: dir, APIAddr: ":7000", IngressAddr: ":7000"}, NodeID: "n1"},
		"address":   {Config: Config{DataDir: dir, APIAddr: "7000"}, NodeID: "n1"},
		"domain":    {Config: config(dir), NodeID: "n1", BaseDomain: "not a domain"},
		"directory": {Config: Config{}, NodeID: "n1"},
	} {
		if _, err := Init(t.Context(), o); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", name, err)
		}
		if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
			t.Errorf("%s leaves %v", name, entries)
		}
	}
	cfg, _ := initNode(t, "n1")
	if _, err := Init(t.Context(), InitOptions{Config: cfg, NodeID: "n2"}); errs.CodeOf(err) != errs.Exists {
		t.Errorf("a directory in use: %v", err)
	}
}

func TestOpenReportsAPortInUse(t *testing.T) {
	cfg, _ := initNode(t, "n1")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cfg.APIAddr = l.Addr().String()
	if _, err := Open(t.Context(), cfg); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != "api_addr" {
		t.Fatal(err)
	}
	cfg.APIAddr = freeAddr() // the listeners opened earlier were closed
	start(t, cfg)
}
