package cmd

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/config"
)

// What kontiki init, join and restore are told is kept in the data directory, so that kontiki server need not be told again. Addresses
// are in the node's identity, which follows when it moves. The rest is in node.SettingsFile: what flags and the environment said, and
// where the configuration file is, which is read at each start (node_recall.go). What has a password in it is not kept, only that it was
// given.

// The keys of node.SettingsFile that are no settings.
const (
	keyConfig = "config"     // where the configuration file is
	keyAgain  = "give_again" // settings with a password, which are not kept
	// keyThen, before a setting's key, has what the configuration file said of a setting that was told otherwise, or is in the identity.
	keyThen = "config_"
)

// ofIdentity are the settings that are not in node.SettingsFile; peers are for one start.
var ofIdentity = []string{"data", "node", "advertise", "peers", "cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"}

// moving are those that the identity keeps.
var moving = []string{"node", "advertise", "cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"}

// chosen gives the settings that flags or the environment have given, or a configuration file that will not be there again, but for those
// of the identity. An empty one counts where it takes the place of the file's.
func (n *nodeConfig) chosen() (keys []string) {
	passing := n.file != "" && !n.readsAgain()
	for _, s := range nodeSettings {
		v, filed := n.values[s.key], n.filed[s.key]
		given := v.Origin == "--"+flagName(s.key) || v.Origin == envName(s.key) || passing && v.Origin == filed.Origin
		if given && (v.Text != "" || filed.Text != "") && !slices.Contains(ofIdentity, s.key) {
			keys = append(keys, s.key)
		}
	}
	return keys
}

// readsAgain reports whether later starts read the configuration file: the package's service reads its own only.
func (n *nodeConfig) readsAgain() bool {
	return checkLasting(n.file) == nil && (!n.system || absolute(n.file) == absolute(n.app.SystemConfig))
}

// secrets gives those of the chosen settings that have a password in them.
func (n *nodeConfig) secrets() (keys []string) {
	for _, key := range n.chosen() {
		if (key == "postgres" || key == "docker_host") && hasPassword(n.text(key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// remembered gives the content of node.SettingsFile for a new node, nil when there is nothing to remember.
func (n *nodeConfig) remembered() []byte {
	var pairs [][2]string
	if n.file != "" && n.readsAgain() {
		pairs = append(pairs, [2]string{keyConfig, absolute(n.file)})
		pairs = append(pairs, n.overruled()...)
	}
	secrets := n.secrets()
	for _, key := range n.chosen() {
		text := n.text(key)
		if key == "postgres_password_file" && text != "" {
			text = absolute(text)
		}
		if !slices.Contains(secrets, key) {
			pairs = append(pairs, [2]string{key, text})
		}
	}
	if len(secrets) > 0 {
		pairs = append(pairs, [2]string{keyAgain, strings.Join(secrets, ",")})
	}
	if len(pairs) == 0 {
		return nil
	}
	content, err := config.WriteFlat(pairs...)
	if err != nil {
		return nil // cannot be: they are texts
	}
	return append([]byte(settingsHead), content...)
}

const settingsHead = `# What this node was told when it was made. Flags, the environment and a configuration file that is given to kontiki server win over it.
# Of the file in config, what was changed since wins: config_<key> is what it said then.
`

// overruled gives what the configuration file says of settings that it does not decide. The package's file decides all that it names: its
// service is always started with it.
func (n *nodeConfig) overruled() (pairs [][2]string) {
	if n.system {
		return nil
	}
	chosen := n.chosen()
	for _, s := range nodeSettings {
		if text := n.filed[s.key].Text; text != "" && (slices.Contains(chosen, s.key) || slices.Contains(moving, s.key)) {
			pairs = append(pairs, [2]string{keyThen + s.key, mark(text)})
		}
	}
	return pairs
}

// mark gives by what a text is known again, on one line. Of one with a password it is too little to find that.
func mark(text string) string {
	if !hasPassword(text) && !strings.ContainsAny(text, "\r\n") {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("not kept, checksum %x", sum[:2])
}

// checkLasting gives why a configuration file will not be there at later starts, nil if it may: a shell's <(…) is a pipe.
func checkLasting(file string) error {
	file = absolute(file)
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || strings.HasPrefix(file, "/dev/") || strings.HasPrefix(file, "/proc/") {
		return fmt.Errorf("%s is not a file on a disk", file)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	return f.Close()
}

func absolute(file string) string {
	if path, err := filepath.Abs(file); err == nil {
		return path
	}
	return file
}

// serverLine is the command that starts the node.
func (n *nodeConfig) serverLine() string {
	if n.system {
		return "systemctl start " + packageUnit
	}
	line := "kontiki server --data " + shellWord(n.text("data"))
	for _, key := range n.secrets() {
		line = envName(key) + "=… " + line
	}
	return line
}
