package cmd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/node"
)

// What commands do differently on a machine that has Kontiki's package: its configuration file holds where nobody names another one, and
// the node runs as the package's user.

const (
	packageUser = "kontiki"
	packageUnit = "kontiki"
)

// systemConfig gives the configuration file of the installed package where neither that nor a data directory is named in the environment;
// "" when there is none.
func (a *app) systemConfig() string {
	if a.SystemConfig == "" || a.Getenv("KONTIKI_CONFIG") != "" || a.Getenv(envName("data")) != "" {
		return ""
	}
	if _, err := os.Stat(a.SystemConfig); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return a.SystemConfig // one that cannot be read is told by who reads it
}

// systemData gives the data directory of the installed package's node, "" when there is none.
func (a *app) systemData() (string, error) {
	file := a.systemConfig()
	if file == "" {
		return "", nil
	}
	found := nodeConfig{file: file}
	if err := found.readFile(settingKeys()); err != nil {
		return "", err
	}
	data := found.text("data")
	return data, refuseOthers("sudo kontiki recover", data)
}

// ofPackage reports whether the data directory that was named is that of the installed package's node: its service runs it.
func (n *nodeConfig) ofPackage() bool {
	if n.app.SystemConfig == "" || n.text("data") == "" {
		return false
	}
	found, err := config.ReadFlat(n.app.SystemConfig, settingKeys(), "kontiki.example.yaml")
	if err != nil || found["data"].Text == "" {
		return false // the service does not start with such a file
	}
	packaged, packagedErr := os.Stat(found["data"].Text)
	named, namedErr := os.Stat(n.text("data"))
	if packagedErr == nil && namedErr == nil {
		return os.SameFile(packaged, named)
	}
	return absolute(found["data"].Text) == absolute(n.text("data"))
}

// preferMachine names the node for its machine, and has it found at the machine's address, where nobody chose otherwise.
func (n *nodeConfig) preferMachine() {
	host, err := os.Hostname()
	name, _, _ := strings.Cut(strings.ToLower(host), ".")
	if err == nil && fsm.CheckName("node", name) == nil {
		n.prefer("node", name)
	}
	if address := machineAddress(); address != "" {
		n.prefer("advertise", address)
	}
}

// machineAddress gives the address that this machine has where its default route leads, "" without one.
func machineAddress() string {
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
	addresses, _ := link.Addrs() // without any there is none to give
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return ""
}

// refuseSystem refuses to make the package's node for somebody who may not, and where there is one.
func (n *nodeConfig) refuseSystem() error {
	if !n.system {
		return nil
	}
	data := n.text("data")
	if err := refuseOthers("sudo kontiki "+n.cmd.Name(), data); err != nil {
		return err
	}
	if id, err := node.LoadIdentity(data); err == nil {
		return usage(fmt.Sprintf("systemctl start %s; to begin anew, stop it and move %s away", packageUnit, data), "this machine is a node already: %s has node %s", data, id.NodeID)
	}
	return nil
}

// refuseRun refuses to run the package's node as anybody but the service's user: what root writes the service could not read later.
func (n *nodeConfig) refuseRun() error {
	if !n.system {
		return nil
	}
	data := n.text("data")
	if err := refuseOthers("sudo systemctl start "+packageUnit, data); err != nil {
		return err
	}
	o := ownerOf(data, false)
	if o == nil {
		return nil
	}
	next := "systemctl start " + packageUnit
	if given := n.given(); len(given) > 0 {
		next = fmt.Sprintf("put %s into %s, and run systemctl restart %s", strings.Join(given, " and "), n.app.SystemConfig, packageUnit)
	}
	return usage(fmt.Sprintf("%s; or, to see it run here: runuser -u %s -- kontiki server", next, o.name),
		"%s belongs to user %s, whom the service runs as, and you are root", data, o.name)
}

// given is what flags say of the node beside where its data are, as a configuration file has it.
func (n *nodeConfig) given() (out []string) {
	for _, s := range nodeSettings {
		if f := n.cmd.Flag(flagName(s.key)); s.key != "data" && f != nil && f.Changed {
			out = append(out, fmt.Sprintf("%s: %q", s.key, f.Value))
		}
	}
	return out
}

// refuseOthers refuses users who are neither root nor have the package's data directory, or the one where it would be.
func refuseOthers(instead, data string) error {
	info, err := os.Stat(data)
	for err != nil && data != filepath.Dir(data) {
		data = filepath.Dir(data)
		info, err = os.Stat(data)
	}
	if err != nil {
		return fmt.Errorf("see whose the data directory is: %w", err)
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); os.Geteuid() == 0 || !ok || int(stat.Uid) == os.Geteuid() {
		return nil
	}
	return usage(instead+"; or name a data directory of your own with --data", "%s is the service's, and you are neither root nor its user", data)
}

// owner is the user whose a data directory has to be.
type owner struct {
	name     string
	uid, gid int
}

// owner gives whom the node that is about to be made will run as, nil for whoever makes it.
func (n *nodeConfig) owner() *owner { return ownerOf(n.text("data"), n.system) }

// ownerOf gives whom root has to leave a data directory to: the package's user, else who has it now. It is nil where that is root, and
// for all other users, who have what they make.
func ownerOf(data string, packaged bool) *owner {
	if os.Geteuid() != 0 {
		return nil
	}
	if packaged {
		if u, err := user.Lookup(packageUser); err == nil {
			uid, uidErr := strconv.Atoi(u.Uid)
			gid, gidErr := strconv.Atoi(u.Gid)
			if uidErr == nil && gidErr == nil {
				return &owner{u.Username, uid, gid}
			}
		}
	}
	info, err := os.Stat(data)
	if err != nil {
		return nil // it will be made
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || stat.Uid == 0 {
		return nil
	}
	o := &owner{strconv.Itoa(int(stat.Uid)), int(stat.Uid), int(stat.Gid)}
	if u, err := user.LookupId(o.name); err == nil {
		o.name = u.Username
	}
	return o
}

// take gives the owner a data directory with all that is in it.
func (o *owner) take(data string) error {
	if o == nil {
		return nil
	}
	root, err := os.OpenRoot(data)
	if err == nil {
		defer root.Close()
		err = fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
			return cmp.Or(err, root.Lchown(path, o.uid, o.gid))
		})
	}
	if err != nil {
		return fmt.Errorf("give %s to user %s: %w", data, o.name, err)
	}
	return nil
}
