package provision

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
)

// Facts describe a machine before anything is changed.
type Facts struct {
	Name    string // the node's name; by default the host name
	Address string // at which other nodes reach it; by default that of the default route
	Arch    string // as dpkg names it; "" without dpkg, apt or systemd
	// Clock is how far the machine's clock is ahead of this one's, give or take ClockError.
	Clock, ClockError time.Duration
	Listening         []Port
	Docker            DockerState
	DockerVersion     string // "" if the engine did not report it
	Package           string // the version of the completely installed package, without its epoch
	Packaged          bool   // the service runs the package's binary
	Running           bool   // the service is active
	Outdated          bool   // the service runs a binary that has since been replaced
	Node              Identity
}

// Identity is the part of a node's identity file that setup needs. It is zero if the machine has no node.
type Identity struct {
	Cluster     string `json:"cluster_id"`
	ID          string `json:"node_id"`
	Fingerprint string `json:"fingerprint"`
	Advertise   string `json:"advertise"`
}

// DockerState is the state of a machine's Docker engine.
type DockerState string

// The states of an engine.
const (
	DockerMissing DockerState = ""
	DockerStopped DockerState = "stopped"
	DockerRunning DockerState = "running"
)

// Port is a TCP or UDP port.
type Port struct {
	Network string
	Number  int
}

func (p Port) String() string { return strconv.Itoa(p.Number) + "/" + p.Network }

const dataDir = "/var/lib/kontiki"

// inspection prints one fact per line. "ip route get" sends no packet.
const inspection = `
echo "name $(hostname)"
echo "address $(ip -4 -o route get 192.0.2.1 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p') $(hostname -I 2>/dev/null)"
if [ -d /run/systemd/system ] && command -v apt-get >/dev/null; then echo "arch $(dpkg --print-architecture)"; fi
for n in tcp udp; do cat /proc/net/$n /proc/net/${n}6 2>/dev/null | sed "s/^/$n /"; done
if version=$(timeout 20 docker -H unix:///var/run/docker.sock version -f '{{.Server.Version}}' 2>/dev/null); then echo "docker running $version"
elif systemctl -q is-active docker 2>/dev/null; then echo 'docker running'
elif command -v dockerd >/dev/null || [ -e /snap/bin/docker ]; then echo 'docker stopped'; fi
echo "package $(dpkg-query -W -f '${db:Status-Status} ${Version}' kontiki 2>/dev/null)"
if systemctl show -p ExecStart kontiki 2>/dev/null | grep -q /usr/bin/kontiki; then echo packaged; fi
if systemctl -q is-active kontiki 2>/dev/null; then
	echo running
	cmp -s /proc/"$(systemctl show -p MainPID --value kontiki)"/exe /usr/bin/kontiki || echo outdated
fi
if [ -e ` + dataDir + `/identity.json ]; then echo "identity $(tr -d '\n' <` + dataDir + `/identity.json)"; fi
`

func (h *Host) inspect(ctx context.Context) error {
	out, err := h.run(ctx, "sign in", inspection, nil)
	if err != nil {
		return err
	}
	if h.Facts, err = parseFacts(out); err != nil {
		return errs.New(errs.Conflict, "cannot read the identity of the node on %s: %w", h.Target, err).WithHint("check the file %s/identity.json there", dataDir)
	}
	began := time.Now()
	if out, err = h.run(ctx, "read the clock", "date +%s", nil); err != nil { // not every date has %N
		return err
	}
	if seconds, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64); err == nil { // otherwise the system is not supported
		h.ClockError = (time.Since(began) + time.Second) / 2
		h.Clock = time.Unix(seconds+1, 0).Sub(began.Add(h.ClockError))
	}
	return nil
}

func parseFacts(text string) (f Facts, err error) {
	const listen, unconnected = "0A", "07" // the states of sockets in /proc/net
	for line := range strings.Lines(text) {
		key, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		words := append(strings.Fields(rest), "", "", "", "")
		switch key {
		case "name":
			f.Name, _, _ = strings.Cut(strings.ToLower(words[0]), ".")
		case "address":
			f.Address = words[0]
		case "arch":
			f.Arch = words[0]
		case "tcp", "udp":
			_, hex, _ := strings.Cut(words[1], ":")
			n, invalid := strconv.ParseUint(hex, 16, 16)
			if port := (Port{key, int(n)}); invalid == nil && (key == "tcp" && words[3] == listen || key == "udp" && words[3] == unconnected) && !slices.Contains(f.Listening, port) {
				f.Listening = append(f.Listening, port)
			}
		case "docker":
			f.Docker, f.DockerVersion = DockerState(words[0]), words[1]
		case "package":
			if words[0] == "installed" {
				f.Package = words[1][strings.Index(words[1], ":")+1:]
			}
		case "packaged":
			f.Packaged = true
		case "running":
			f.Running = true
		case "outdated":
			f.Outdated = true
		case "identity":
			if err := json.Unmarshal([]byte(rest), &f.Node); err != nil {
				return f, err
			}
		}
	}
	if f.Node.Cluster != "" {
		f.Name, f.Address = f.Node.ID, f.Node.Advertise
	}
	return f, nil
}
