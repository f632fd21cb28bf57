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

// The settings passed to kontiki init, join and restore are saved in the data directory, so that kontiki server does
// not need them again. Addresses are in the node's identity, which is updated when the node moves. node.SettingsFile
// has the rest: values from flags and the environment, and the path of the configuration file, which is read at every
// start (node_load.go). For a setting that contains a password, only its name is saved.

// Keys in node.SettingsFile that are not settings.
const (
	keyConfig = "config"     // path of the configuration file
	keyAgain  = "give_again" // names of settings that were not saved because they contain a password
	// keyThen prefixes the configuration file's original value of a setting that was overridden or is stored in the
	// identity.
	keyThen = "config_"
)

// ofIdentity lists the settings that are not saved in node.SettingsFile. peers applies to one start only.
var ofIdentity = []string{"data", "node", "advertise", "peers", "cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"}

// moving lists the settings that are stored in the identity.
var moving = []string{"node", "advertise", "cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"}

// chosen returns the settings to save: those from flags, the environment or a temporary configuration file, except
// identity settings. An empty value is included if it overrides the file.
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

// readsAgain reports whether later starts will read the configuration file. The package's service reads only its own.
func (n *nodeConfig) readsAgain() bool {
	return checkLasting(n.file) == nil && (!n.system || absolute(n.file) == absolute(n.app.SystemConfig))
}

// secrets returns the chosen settings that contain a password.
func (n *nodeConfig) secrets() (keys []string) {
	for _, key := range n.chosen() {
		if (key == "postgres" || key == "docker_host") && hasPassword(n.text(key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// remembered returns the content of node.SettingsFile for a new node, or nil if there is nothing to save.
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
		return nil // unreachable: strings always encode
	}
	return append([]byte(settingsHead), content...)
}

const settingsHead = `# Settings saved when this node was created. Flags, the environment and a configuration file passed to kontiki server override them.
# Later edits to the file in config also override them: config_<key> records the file's original value.
`

// overruled returns the configuration file's values for the settings that are overridden. The package's file is never
// overridden, because the service always starts with it.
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

// mark returns a single-line fingerprint of text, for detecting changes. For text with a password it is a checksum too
// short to reveal the password.
func mark(text string) string {
	if !hasPassword(text) && !strings.ContainsAny(text, "\r\n") {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("not kept, checksum %x", sum[:2])
}

// checkLasting returns an error if a configuration file will not be readable at later starts, such as the pipe of a
// shell's <(…).
func checkLasting(file string) error {
	file = absolute(file)
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || strings.HasPrefix(file, "/dev/") || strings.HasPrefix(file, "/proc/") {
		return fmt.Errorf("%s is not a regular file on disk", file)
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

// serverLine returns the command that starts the node.
func (n *nodeConfig) serverLine() string {
	if n.system {
		return "systemctl start " + packageUnit
	}
	line := "kontiki server --data " + config.ShellQuote(n.text("data"))
	for _, key := range n.secrets() {
		line = envName(key) + "=… " + line
	}
	return line
}
