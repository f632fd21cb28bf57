package node

import (
	"errors"
	"fmt"
	"testing"
	"testing/fstest"

	"kontiki/fsm"
)

func TestOnlyPermanentAddressesIdentifyAMachine(t *testing.T) {
	sys := fstest.MapFS{}
	for name, d := range map[string]struct {
		address, assigned string
		physical          bool
	}{
		"eth1":    {"52:54:00:00:00:01", "0", true},
		"eth0":    {"52:54:00:00:00:02", "0", true},
		"usb0":    {"ee:90:54:7d:0b:cb", "1", true},
		"docker0": {"02:42:63:28:7c:e0", "0", false},
		"wwan0":   {"00:00:00:00:00:00", "0", true},
	} {
		sys["class/net/"+name+"/address"] = &fstest.MapFile{Data: []byte(d.address + "\n")}
		sys["class/net/"+name+"/addr_assign_type"] = &fstest.MapFile{Data: []byte(d.assigned + "\n")}
		if d.physical {
			sys["class/net/"+name+"/device/vendor"] = &fstest.MapFile{}
		}
	}
	if got, want := HardwareAddresses(sys), "52:54:00:00:00:01 52:54:00:00:00:02"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A follower that moves, or a leader that gets another network card, keeps the generation. A copy of all nodes starts exactly one.
func TestSystemACopiedClusterStartsANewGeneration(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	cfg.Machine = "a1"
	nodes := []*started{start(t, cfg)}
	c := dial(t, created.Token, nodes[0])
	for _, id := range []string{"2", "3"} {
		nodes = append(nodes, joinAs(t, c, nodes[0], "n"+id, func(cfg *Config) { cfg.Machine = "a" + id }))
	}
	awaitSettled(t, nodes...)
	state := func() *fsm.State { return nodes[0].fsm.State() }
	restart := func(machines map[int]string) *fsm.Cluster {
		for i := range machines {
			if err := nodes[i].stop(); err != nil {
				t.Fatal(err)
			}
		}
		for i, machine := range machines {
			nodes[i] = begin(t, Config{DataDir: nodes[i].cfg.DataDir, Engine: EngineEmbedded, Machine: machine})
		}
		await(t, "the machines to be recorded", func() error {
			for _, n := range nodes {
				if known := state().Node(n.ID()); known == nil || known.Machine != n.cfg.Machine {
					return fmt.Errorf("node %s is %+v", n.ID(), known)
				}
			}
			return nil
		})
		return state().Cluster()
	}
	restart(nil)
	secret, err := nodes[0].secrets.SealSecret(t.Context(), "credential/s3", "secret")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[0].commitAsRoot(t.Context(), fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "access", Secret: secret}); err != nil {
		t.Fatal(err)
	}
	changeSettings(t, nodes[0], func(s *fsm.Settings) {
		s.BackupCredential, s.BackupEndpoint, s.SnapshotsTo = "s3", "http://"+freeAddr(), "s3://bucket/snapshots"
	})
	// A moved node that wins an election rightly starts a generation, so only a move within one term counts.
	var original string
	await(t, "a follower to move without an election", func() error {
		if err := nodes[0].catchUp(t.Context()); err != nil {
			return err
		}
		original = restart(nil).Generation
		leader, _, term := nodes[0].cluster.Leader()
		if leader == "" {
			return errors.New("there is no leader")
		}
		follower := 1
		if nodes[follower].ID() == leader {
			follower = 2
		}
		got := restart(map[int]string{follower: nodes[follower].cfg.Machine + "b"})
		if now := nodes[0].cluster.Stats().Term; now != term {
			return fmt.Errorf("term %d followed term %d", now, term)
		}
		if got.Generation != original {
			t.Fatalf("a follower's move started generation %s after %q", got.Generation, original)
		}
		return nil
	})
	cards := map[int]string{}
	for i, n := range nodes {
		cards[i] = n.cfg.Machine + " new" + n.ID()
	}
	if got := restart(cards); got.Generation != original {
		t.Fatalf("a second network card started generation %s", got.Generation)
	}
	if got := restart(map[int]string{0: "c1", 1: "c2", 2: "c3"}); got.Generation == original || got.FormerGeneration != original {
		t.Errorf("the copy has generation %s after %s, want a new one after %s", got.Generation, got.FormerGeneration, original)
	}
}
