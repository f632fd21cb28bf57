package provision

import (
	"fmt"
	"net"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// The ports between nodes.
var (
	apiPort   = Port{"tcp", 7400}
	nodePorts = []Port{apiPort, {"tcp", 7401}, {"udp", 7401}}
)

const (
	maxSkew      = 5 * time.Second // between the machines
	maxLocalSkew = time.Minute     // to the machine that runs the command
)

const reuseHint = "to reuse a machine, move or save its data and remove its node from its cluster. Then run apt purge kontiki there, and delete /var/lib/kontiki, " +
	"which has its snapshots; its Docker volumes can stay"

func refusal(hint, format string, args ...any) error {
	return errs.New(errs.Conflict, format, args...).WithHint("%s", hint)
}

// check returns the first reason why the machines cannot become nodes of one cluster, beside its members.
func (s *Setup) check(members []api.Peer) error {
	for i, h := range s.Hosts {
		if err := s.checkHost(h); err != nil {
			return err
		}
		for _, other := range s.Hosts[:i] {
			if err := checkPair(h, other); err != nil {
				return err
			}
		}
		if err := checkNotMember(h, members); err != nil {
			return err
		}
	}
	return nil
}

func (s *Setup) checkHost(h *Host) error {
	var major, minor int
	known, _ := fmt.Sscanf(h.DockerVersion, "%d.%d", &major, &minor)
	switch ip := net.ParseIP(h.Address); {
	case h.Arch == "":
		return refusal("install Kontiki there by hand; see docs/operations/install.md", "%s is not a Debian or Ubuntu machine with systemd", h.Target)
	case h.Clock.Abs() > maxLocalSkew+h.ClockError:
		return refusal("synchronize the clock that is wrong: timedatectl set-ntp true", "the clock of %s differs from this machine's by %s", h.Target, h.Clock.Abs().Round(time.Second))
	case h.Node.Cluster != "":
		return nil
	case fsm.CheckName("node", h.Name) != nil:
		return refusal("choose one with --name "+h.Target+"=NAME", "%q is not a valid name for the node on %s", h.Name, h.Target)
	case h.Address == "" || ip.IsLoopback() && len(s.Hosts) > 1:
		return refusal("specify it with --advertise "+h.Target+"=ADDRESS", "cannot determine the address at which other nodes reach %s", h.Target)
	case !s.NoDocker && known == 2 && (major < 20 || major == 20 && minor < 10):
		return refusal("upgrade Docker there", "%s has Docker %s, but 20.10 or later is required", h.Target, h.DockerVersion)
	}
	for _, port := range append(s.ingressPorts(), nodePorts...) {
		if slices.Contains(h.Listening, port) {
			return refusal("stop the program that uses it; to find it, run there: ss -tulpn", "port %s is in use on %s", port, h.Target)
		}
	}
	return nil
}

func checkPair(h, other *Host) error {
	switch skew := (h.Clock - other.Clock).Abs(); {
	case h.Node.Cluster != "" && other.Node.Cluster != "" && h.Node.Cluster != other.Node.Cluster:
		return refusal("omit one of them; "+reuseHint, "%s and %s belong to different clusters", other.Target, h.Target)
	case h.Name == other.Name:
		return refusal("name each machine once, or choose another name with --name "+h.Target+"=NAME", "%s and %s are both named %s", other.Target, h.Target, h.Name)
	case h.Address == other.Address:
		return refusal("specify the addresses at which they reach each other: --advertise "+h.Target+"=ADDRESS", "%s and %s both have the address %s", other.Target, h.Target, h.Address)
	case skew > maxSkew+h.ClockError+other.ClockError:
		return refusal("synchronize them: timedatectl set-ntp true", "the clocks of %s and %s differ by %s", other.Target, h.Target, skew.Round(time.Second))
	}
	return nil
}

// checkNotMember refuses a machine without a node that has a member's name or address, as it does after it has been wiped.
func checkNotMember(h *Host, members []api.Peer) error {
	for _, p := range members {
		if host, _, _ := net.SplitHostPort(p.APIAddr); h.Node.Cluster == "" && (p.ID == h.Name || host == h.Address) {
			return refusal("if the machine was wiped, run kontiki node remove "+p.ID+", then add it under a new name with --name "+h.Target+"=NAME",
				"%s has no node, but the cluster's node %s has its name or address", h.Target, p.ID)
		}
	}
	return nil
}
