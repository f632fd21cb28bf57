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

// On a machine where Kontiki is installed as a package, the package's configuration file is the default, and the node
// runs as the package's user.

const (
	packageUser = "kontiki"
	packageUnit = "kontiki"
)

// systemConfig returns the installed package's configuration file. It returns "" if there is none, or if the
// environment specifies a configuration file or a data directory.
func (a *app) systemConfig() string {
	if a.SystemConfig == "" || a.Getenv("KONTIKI_CONFIG") != "" || a.Getenv(envName("data")) != "" {
		return ""
	}
	if _, err := os.Stat(a.SystemConfig); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return a.SystemConfig // the caller reports read errors
}

// systemData returns the data directory of the installed package's node, or "" if there is none.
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

// ofPackage reports whether the specified data directory is the one that the installed package's service uses.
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

// preferMachine defaults the node's name to the host name, and its advertised address to the machine's address.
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

// machineAddress returns the address of the default route's interface, or "" if there is none.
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
	addresses, _ := link.Addrs() // an error means no addresses
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return ""
}

// refuseSystem returns an error if the user may not create the package's node, or if it already exists.
func (n *nodeConfig) refuseSystem() error {
	if !n.system {
		return nil
	}
	data := n.text("data")
	if err := refuseOthers("sudo kontiki "+n.cmd.Name(), data); err != nil {
		return err
	}
	if id, err := node.LoadIdentity(data); err == nil {
		return usage(fmt.Sprintf("systemctl start %s; to start over, stop it and move %s away", packageUnit, data), "this machine is already a node: %s has node %s", data, id.NodeID)
	}
	return nil
}

// refuseRun returns an error unless the package's node is run by the service's user. The service could not read files
// that root writes.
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
	return usage(fmt.Sprintf("%s; or, to run it in the foreground: runuser -u %s -- kontiki server", next, o.name),
		"%s is owned by the service user %s, but you are root", data, o.name)
}

// given returns the node flags that were set, except --data, as configuration file lines.
func (n *nodeConfig) given() (out []string) {
	for _, s := range nodeSettings {
		if f := n.cmd.Flag(flagName(s.key)); s.key != "data" && f != nil && f.Changed {
			out = append(out, fmt.Sprintf("%s: %q", s.key, f.Value))
		}
	}
	return out
}

// refuseOthers returns an error unless the user is root or owns the data directory (or its nearest existing parent).
func refuseOthers(instead, data string) error {
	info, err := os.Stat(data)
	for err != nil && data != filepath.Dir(data) {
		data = filepath.Dir(data)
		info, err = os.Stat(data)
	}
	if err != nil {
		return fmt.Errorf("check the owner of the data directory: %w", err)
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); os.Geteuid() == 0 || !ok || int(stat.Uid) == os.Geteuid() {
		return nil
	}
	return usage(instead+"; or specify your own data directory with --data", "%s belongs to the service, and you are neither root nor its user", data)
}

// owner is the user who must own a data directory.
type owner struct {
	name     string
	uid, gid int
}

// owner returns the user that the new node will run as, or nil for the current user.
func (n *nodeConfig) owner() *owner { return ownerOf(n.text("data"), n.system) }

// ownerOf returns the user to whom root must transfer a data directory: the package's user, or else its current owner.
// It returns nil if that is root, or if the caller is not root.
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
		return nil // it does not exist yet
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

// take recursively changes the owner of a data directory to o.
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
		return fmt.Errorf("change the owner of %s to %s: %w", data, o.name, err)
	}
	return nil
}
