package nodeconf

import (
	"bufio"
	"net"
	"os"
	"strings"

	"kontiki/fsm"
)

// useHostDefaults defaults the node's name to the host name, and its advertised address to the machine's address.
func (c *Config) useHostDefaults() {
	host, err := os.Hostname()
	name, _, _ := strings.Cut(strings.ToLower(host), ".")
	if err == nil && fsm.CheckName("node", name) == nil {
		c.SetDefault("node", name)
	}
	if address := MachineAddress(); address != "" {
		c.SetDefault("advertise", address)
	}
}

// MachineAddress returns the address of the default route's interface, or "" if there is none.
func MachineAddress() string {
	routes, err := os.Open("/proc/net/route")
	if err != nil {
		return ""
	}
	defer routes.Close()
	for lines := bufio.NewScanner(routes); lines.Scan(); {
		// Iface Destination Gateway Flags RefCnt Use Metric Mask …, in hexadecimal
		f := strings.Fields(lines.Text())
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		if address := addressOf(f[0]); address != "" {
			return address
		}
	}
	return ""
}

func addressOf(name string) string {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return ""
	}
	addresses, _ := link.Addrs() // an error means no addresses
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return ""
}
