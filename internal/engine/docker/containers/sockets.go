package containers

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"

	"kontiki/internal/engine"
)

// embeddedDNS is where the engine's own DNS server listens in a container's network namespace.
var embeddedDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// Sockets returns the listening TCP sockets of a container, in the fields Observed and Listening.
func Sockets(c container.InspectResponse) engine.ContainerProcess {
	if !c.State.Running || c.HostConfig.NetworkMode.IsHost() {
		return engine.ContainerProcess{}
	}
	return socketsOf(c.ID, c.State.Pid)
}

// socketsOf reads the socket tables of a container's main process, which requires no privileges.
func socketsOf(id string, pid int) (p engine.ContainerProcess) {
	dir := "/proc/" + strconv.Itoa(pid)
	for _, table := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(dir + "/net/" + table)
		if err != nil && (table == "tcp" || !errors.Is(err, fs.ErrNotExist)) { // the kernel may have no IPv6
			return engine.ContainerProcess{}
		}
		p.Listening = append(p.Listening, parseListening(string(text))...)
	}
	// The PID belongs to another process if the container has exited, or if the engine is in another PID namespace.
	if groups, err := os.ReadFile(dir + "/cgroup"); err != nil || !bytes.Contains(groups, []byte(id)) {
		return engine.ContainerProcess{}
	}
	slices.SortFunc(p.Listening, func(a, b netip.AddrPort) int { return cmp.Or(cmp.Compare(a.Port(), b.Port()), a.Compare(b)) })
	p.Listening, p.Observed = slices.Compact(p.Listening), true
	return p
}

// parseListening returns the listening sockets in the text of /proc/net/tcp or tcp6.
func parseListening(table string) (found []netip.AddrPort) {
	const stateListen = "0A"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != stateListen {
			continue
		}
		host, hexPort, _ := strings.Cut(fields[1], ":")
		port, err := strconv.ParseUint(hexPort, 16, 16)
		var raw []byte
		for ; len(host) >= 8 && err == nil; host = host[8:] { // 32-bit words in the machine's byte order
			var word uint64
			word, err = strconv.ParseUint(host[:8], 16, 32)
			raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
		}
		if addr, ok := netip.AddrFromSlice(raw); ok && err == nil && addr != embeddedDNS {
			found = append(found, netip.AddrPortFrom(addr.Unmap(), uint16(port)))
		}
	}
	return found
}
