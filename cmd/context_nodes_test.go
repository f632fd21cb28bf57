package cmd

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/fsm"
	"kontiki/pki"
)

// clusterNodes starts n fake nodes of one cluster, each of which lists all peers. It returns them and the CA's
// fingerprint.
func clusterNodes(t *testing.T, n int) ([]*httptest.Server, string) {
	t.Helper()
	ca, err := pki.NewCA(fsm.NewID())
	if err != nil {
		t.Fatal(err)
	}
	return nodesOf(t, n, ca), ca.Fingerprint()
}

// nodesOf is like clusterNodes, with the given CA.
func nodesOf(t *testing.T, n int, ca *pki.CA) []*httptest.Server {
	t.Helper()
	var peers api.Page[api.Peer]
	var nodes []*httptest.Server
	for range n {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(peers) // fails only if the client has disconnected
		}))
		bundle, err := ca.Issue("n1", []string{"127.0.0.1"})
		if err != nil {
			t.Fatal(err)
		}
		s.TLS = bundle.APITLS()
		s.Config.ErrorLog = log.New(io.Discard, "", 0) // silence errors from rejected handshakes
		t.Cleanup(s.Close)
		nodes = append(nodes, s)
		peers.Items = append(peers.Items, api.Peer{ID: "n1", APIAddr: s.Listener.Addr().String()})
	}
	for _, s := range nodes {
		s.StartTLS()
	}
	return nodes
}

// If the cluster's CA succeeds the one in the context, the command works and saves the new fingerprint.
func TestContextFollowsAReplacedCA(t *testing.T) {
	first, err := pki.NewCA(fsm.NewID())
	if err != nil {
		t.Fatal(err)
	}
	next, err := first.Successor()
	if err != nil {
		t.Fatal(err)
	}
	node := nodesOf(t, 1, next)[0]
	file := clitest.WriteFile(t, "context.yaml", "server: "+node.URL+"\ntoken: kt_x\nca: "+first.Fingerprint()+"\n")
	for range 2 {
		if code, _, messages := (cmdline{args: []string{"peers"}, env: map[string]string{"KONTIKI_CONTEXT": file}}).run(t); code != cli.ExitOK {
			t.Fatal(messages)
		}
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), next.Fingerprint()) || !strings.Contains(string(text), "kt_x") {
			t.Fatalf("it is\n%s%v", text, err)
		}
	}
}

// kontiki init stores one node. Commands discover the other nodes and use them if that one is lost.
func TestContextCachesTheOtherNodes(t *testing.T) {
	nodes, fingerprint := clusterNodes(t, 3)
	file := clitest.WriteFile(t, "context.yaml", "server: "+nodes[0].URL+"\ntoken: kt_x\nca: "+fingerprint+"\n")
	run := func(args ...string) (code int, out, messages string) {
		return cmdline{args: args, env: map[string]string{"KONTIKI_CONTEXT": file}}.run(t)
	}
	if code, _, messages := run("peers"); code != cli.ExitOK {
		t.Fatal(messages)
	}
	nodes[0].Close()
	nodes[1].Close()
	if code, out, messages := run("peers"); code != cli.ExitOK || !strings.Contains(out, nodes[2].Listener.Addr().String()) {
		t.Errorf("without the node that the context names: exit code %d\n%s", code, messages)
	}
	if _, out, _ := run("context"); strings.Count(out, "https://") != 3 || !strings.Contains(out, nodes[0].URL) {
		t.Errorf("the context is\n%s", out)
	}
	if code, _, messages := run("context", "set", "--server", "https://other:1"); code != cli.ExitOK {
		t.Fatal(messages)
	}
	if _, out, _ := run("context"); strings.Count(out, "https://") != 1 {
		t.Errorf("the nodes of another cluster stay:\n%s", out)
	}
}

// A read-only command does not make a shared context file inaccessible to its other users.
func TestASharedContextIsLeftAlone(t *testing.T) {
	nodes, fingerprint := clusterNodes(t, 2)
	file := clitest.WriteFile(t, "context.yaml", "server: "+nodes[0].URL+"\ntoken: kt_x\nca: "+fingerprint+"\n")
	if err := os.Chmod(file, 0o640); err != nil {
		t.Fatal(err)
	}
	link := file + ".link"
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, link} {
		l := cmdline{args: []string{"peers"}, env: map[string]string{"KONTIKI_CONTEXT": path}}
		if code, _, messages := l.run(t); code != cli.ExitOK {
			t.Fatal(messages)
		}
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("the link became %v (%v)", info.Mode(), err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o640 {
		t.Errorf("the file became %v (%v)", info.Mode(), err)
	}
}

// Nodes given by a flag may belong to another cluster.
func TestContextCachesOnlyItsOwnCluster(t *testing.T) {
	nodes, fingerprint := clusterNodes(t, 2)
	content := "server: https://127.0.0.1:1\ntoken: kt_x\nca: " + strings.Repeat("ab", 32) + "\n"
	file := clitest.WriteFile(t, "context.yaml", content)
	l := cmdline{args: []string{"peers", "--server", nodes[0].URL, "--ca", fingerprint}, env: map[string]string{"KONTIKI_CONTEXT": file}}
	if code, _, messages := l.run(t); code != cli.ExitOK {
		t.Fatal(messages)
	}
	if after, err := os.ReadFile(file); err != nil || string(after) != content {
		t.Errorf("the context became %s (%v)", after, err)
	}
}

// A context left over from an earlier cluster is named in the error, which does not mention join tokens.
func TestOtherClustersContextIsReported(t *testing.T) {
	nodes, _ := clusterNodes(t, 1)
	file := clitest.WriteFile(t, "context.yaml", "server: "+nodes[0].URL+"\nca: "+strings.Repeat("ab", 32)+"\n")
	l := cmdline{args: []string{"peers"}, env: map[string]string{"KONTIKI_CONTEXT": file}, patience: shortRetry}
	code, _, messages := l.run(t)
	if code == cli.ExitOK || strings.Contains(messages, "token join") || !strings.Contains(messages, "fingerprint") || !strings.Contains(messages, "kontiki context set --ca") {
		t.Errorf("exit code %d:\n%s", code, messages)
	}
}
