package provision

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

func machines() []*Host {
	var hosts []*Host
	for i, name := range []string{"a", "b", "c"} {
		hosts = append(hosts, &Host{Target: "root@" + name, Name: name, Address: fmt.Sprint("10.0.0.", i+1), Arch: "amd64", Docker: DockerRunning, DockerVersion: "27.1.0"})
	}
	return hosts
}

func creation(hosts []*Host) *Creation {
	return &Creation{Hosts: hosts, Packages: Packages{{Version: "1.0.0", Arch: "amd64"}}}
}

func TestUnfitMachinesAreRefusedBeforeAnyStep(t *testing.T) {
	for want, spoil := range map[string]func(b, c *Host){
		"not a Debian or Ubuntu machine":    func(_, c *Host) { c.Arch = "" },
		"kontiki_<version>_arm64.deb":       func(_, c *Host) { c.Arch = "arm64" },
		"the clocks of root@a and root@c":   func(_, c *Host) { c.Clock = 20 * time.Second },
		"differs from this machine's":       func(_, c *Host) { c.Clock = time.Hour },
		"port 80/tcp is in use on root@c":   func(_, c *Host) { c.Listening = []Port{{"tcp", 80}} },
		"port 7401/udp is in use on root@c": func(_, c *Host) { c.Listening = []Port{{"udp", 7401}} },
		"has Docker 19.03.1":                func(_, c *Host) { c.DockerVersion = "19.03.1" },
		"are both named b":                  func(_, c *Host) { c.Name = "b" },
		"both have the address 10.0.0.2":    func(b, c *Host) { c.Address = b.Address },
		"cannot determine the address":      func(_, c *Host) { c.Address = "127.0.1.1" },
		"belong to different clusters":      func(b, c *Host) { b.Node.Cluster, c.Node.Cluster = "one", "two" },
	} {
		hosts := machines()
		spoil(hosts[1], hosts[2])
		if steps, err := creation(hosts).Plan(t.Context()); err == nil || len(steps) > 0 || !strings.Contains(err.Error(), want) || errs.From(err).Hint == "" {
			t.Errorf("%d steps and the error %v, want %q with a hint", len(steps), err, want)
		}
	}
}

func TestAWipedMachineNeverStartsASecondCluster(t *testing.T) {
	hosts := machines()
	hosts[1].Node, hosts[1].Running = Identity{Cluster: "one", ID: "b", Fingerprint: "sha256:1"}, true
	steps, err := creation(hosts).Plan(t.Context())
	if err != nil || len(steps) == 0 || slices.ContainsFunc(steps, func(s Step) bool { return strings.Contains(s.Text, "create the cluster") }) {
		t.Errorf("steps %v, error %v", steps, err)
	}
	if err := checkNotMember(hosts[0], []api.Peer{{ID: "a"}}); err == nil {
		t.Error("a wiped machine may join under its old name")
	}
	all := creation(machines())
	all.Known = Access{Token: "token", Fingerprint: "sha256:1"}
	if _, err := all.Plan(t.Context()); err == nil {
		t.Error("the context of another cluster would be overwritten")
	}
}

func TestDockerIsInstalledOnlyWhereItIsMissing(t *testing.T) {
	hosts := machines()
	hosts[1].Docker, hosts[2].Docker = DockerStopped, DockerMissing
	steps, err := creation(hosts).Plan(t.Context())
	var got []string
	for _, s := range steps {
		if strings.Contains(s.Text, "Docker") {
			got = append(got, s.Text)
		}
	}
	if want := []string{"start Docker on root@b", "install Docker on root@c"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestQuotedWordsReachTheShellUnchanged(t *testing.T) {
	words := []string{"", "a b", "it's", `"$HOME"`, "`id`; echo", "\n*"}
	out, err := exec.Command("sh", "-c", `printf '%s|' `+quote(words...)).Output()
	if want := strings.Join(words, "|") + "|"; err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}

const someFacts = `name Web1.example.org
address 10.0.0.1 172.17.0.1
arch arm64
tcp   sl  local_address rem_address   st
tcp    0: 00000000:0050 00000000:0000 0A
tcp    1: 0100007F:1CE8 0100007F:9C40 01
udp    0: 00000000:1CE9 00000000:0000 07
docker running 26.1.5
package installed 1:0.4.0
`

func TestFactsAreParsed(t *testing.T) {
	f, err := parseFacts(someFacts)
	got := fmt.Sprintln(f.Name, f.Address, f.Arch, f.Listening, f.Docker, f.DockerVersion, f.Package, err)
	if want := "web1 10.0.0.1 arm64 [80/tcp 7401/udp] running 26.1.5 0.4.0 <nil>\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func FuzzParseFacts(f *testing.F) {
	f.Add(someFacts)
	f.Add("package installed\ntcp\nidentity {\"cluster_id\": \"c\", \"node_id\": \"n1\"}\nidentity {")
	f.Fuzz(func(t *testing.T, text string) {
		if facts, err := parseFacts(text); err == nil && facts.Node.Cluster != "" && facts.Name != facts.Node.ID {
			t.Errorf("the node %q is named %q", facts.Node.ID, facts.Name)
		}
	})
}
