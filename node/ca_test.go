package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/pki"
)

// awaitCA waits until all nodes have a certificate from the newest CA and trust the given number of CAs.
func awaitCA(t *testing.T, trusted int, nodes ...*started) string {
	t.Helper()
	newest := ""
	for _, n := range nodes {
		await(t, "node "+n.ID()+" to have a certificate from the new CA", func() error {
			last := n.fsm.State().Authority()
			if last == nil {
				return errors.New("there is none")
			}
			newest = last.Fingerprint
			has := n.fsm.State().Node(n.ID()).Certificate
			if b := n.bundle(); b.CA.Fingerprint() != newest || len(b.Authorities()) != trusted || has.Authority != newest {
				return fmt.Errorf("it has %+v, and trusts %d", has, len(b.Authorities()))
			}
			return nil
		})
	}
	return newest
}

// An operator replaces the CA immediately, and an interrupted replacement resumes. Joins, clients with the old
// fingerprint and restarted nodes keep working. Certificates from the old CA are rejected.
func TestCAIsReplacedImmediately(t *testing.T) {
	cfg, created := initNode(t, "n1")
	n1 := start(t, cfg)
	c := dial(t, created.Token, n1)
	n2 := join(t, c, n1, "n2")
	awaitVoters(t, 2, n1, n2) // the quorum must not depend on the node that is stopped
	old := n1.bundle()
	down := join(t, c, n1, "down")
	if err := down.stop(); err != nil {
		t.Fatal(err)
	}
	await(t, "it to be away", func() error {
		if s := n1.fsm.State().Node("down").State; s == fsm.NodeReady {
			return errors.New(string(s))
		}
		return nil
	})
	oldCert, err := old.CA.Issue("n2", nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err := c.CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	marks := t.TempDir()
	points := []string{"authority.add.before", "authority.add.after", "authority.alone.before", "authority.alone.after"}
	if err := fault.Arm(strings.Join(points, "=error,")+"=error", marks); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = fault.Arm("", "") }()
	commit := func(b fsm.Body) error {
		_, err := n2.commitAsRoot(t.Context(), b)
		return err
	}
	for range 2 { // before it is committed, and after
		if err := n2.ca.Replace(t.Context(), commit); !errors.Is(err, fault.ErrInjected) {
			t.Fatal(err)
		}
	}
	newest := awaitCA(t, 1, n1, n2)
	if newest == created.Fingerprint {
		t.Fatal("the CA was not replaced")
	}
	for _, point := range points {
		if _, err := os.Stat(filepath.Join(marks, point+".fired")); err != nil {
			t.Error(err)
		}
	}

	handshake := func(config *tls.Config, addr string) error {
		conn, err := tls.Dial("tcp", addr, config)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Write([]byte("GET /cluster/status HTTP/1.1\r\nHost: n1\r\n\r\n")); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 1)) // a rejected client certificate shows up on the first read
		return err
	}
	await(t, "the port to use the new bundle", func() error { // it does so just after the node has published that
		if handshake(oldCert.ClientTLS("n1", "http/1.1"), n1.port.Addr()) == nil {
			return errors.New("a certificate from the old CA is still accepted")
		}
		return nil
	})
	if err := handshake(n2.bundle().ClientTLS("n1", "http/1.1"), n1.port.Addr()); err != nil {
		t.Errorf("a certificate from the new CA is rejected: %v", err)
	}

	learned := ""
	pinned, err := client.New(client.Config{Addresses: []string{"https://" + n1.api}, Token: created.Token,
		TLS: pki.FollowingTLS(created.Fingerprint, errs.New(errs.IdentityMismatch, "stranger"), func(f string) { learned = f })})
	if err != nil {
		t.Fatal(err)
	}
	defer pinned.Close()
	if _, err := pinned.Peers(t.Context()); err != nil || learned != newest {
		t.Errorf("a client with the old fingerprint learned %q: %v", learned, err)
	}
	third := config(filepath.Join(t.TempDir(), "n3"))
	if _, err := Join(t.Context(), JoinOptions{Config: third, NodeID: "n3", URL: "https://" + n1.api, Token: token.Token}); err != nil {
		t.Fatalf("a join token created before the replacement: %v", err)
	}
	n3 := start(t, third)
	down = begin(t, down.cfg)
	if _, err := down.announcer.Announce(t.Context()); errs.CodeOf(err) != errs.Unauthorized || !strings.Contains(errs.From(err).Hint, "kontiki peers remove down") {
		t.Errorf("the node that was down gets %v", err)
	}
	if err := errors.Join(down.stop(), c.RemovePeer(t.Context(), "down")); err != nil {
		t.Fatal(err)
	}
	if err := n2.stop(); err != nil {
		t.Fatal(err)
	}
	n2 = start(t, n2.cfg)
	awaitCA(t, 1, n1, n2, n3)
	deploy(t, c, "hello", "there")
	await(t, "the nodes to be in contact", func() error {
		for node := range n1.fsm.State().Nodes() {
			if node.State != fsm.NodeReady {
				return fmt.Errorf("%s is %s", node.ID, node.State)
			}
		}
		return nil
	})
}
