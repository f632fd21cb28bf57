package cmd

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/config"
	"kontiki/node"
)

// What was told when a node was made (node_told.go) is read at each start. It wins over the configuration file of that time, as it did
// then, until somebody changes the file's value: from then on the file decides that setting.

// recall reads what the node in the data directory was told when it was made, and its configuration file when no other one is given.
func (n *nodeConfig) recall(keys []string) error {
	dir := n.values["data"].Text
	if env := n.app.Getenv(envName("data")); env != "" {
		dir = env
	}
	if flag := n.cmd.Flag("data"); flag.Changed {
		dir = flag.Value.String()
	}
	n.told, n.edited, n.lost = nil, nil, nil
	file := filepath.Join(dir, node.SettingsFile)
	if _, err := os.Stat(file); dir == "" || err != nil {
		return nil
	}
	known := append([]string{keyConfig, keyAgain}, keys...)
	for _, key := range keys {
		known = append(known, keyThen+key)
	}
	told, err := config.ReadFlat(file, known, "kontiki.example.yaml")
	if err != nil {
		return configError(err)
	}
	n.told = told
	if n.file != "" || told[keyConfig].Text == "" {
		return nil
	}
	if n.lost = checkLasting(told[keyConfig].Text); n.lost != nil {
		return nil // the node runs without it, as one does that was never told of a file
	}
	n.file = told[keyConfig].Text
	if err := n.readFile(keys); err != nil {
		return err
	}
	n.preferTold(dir)
	return nil
}

// preferTold has what the node was told, and where it is by now, win over what its configuration file has said since it was made.
func (n *nodeConfig) preferTold(dir string) {
	if id, err := node.LoadIdentity(dir); err == nil { // else there is no node, which others say
		for i, text := range []string{id.NodeID, id.Advertise, id.ClusterAddr, id.APIAddr, id.IngressAddr, id.IngressTLSAddr} {
			n.told[moving[i]] = config.Value{Text: text, Origin: filepath.Join(dir, "identity.json") + ":" + moving[i]}
		}
	}
	again := splitList(n.told[keyAgain].Text)
	for _, name := range slices.Sorted(maps.Keys(n.told)) {
		key, ok := strings.CutPrefix(name, keyThen)
		if !ok {
			continue
		}
		told, kept := n.told[key]
		switch {
		case mark(n.filed[key].Text) != n.told[name].Text:
			n.edited = append(n.edited, key)
		case kept:
			n.values[key] = told
		case slices.Contains(again, key):
			delete(n.values, key)
		}
	}
}

// heedFile says where the configuration file and what the node was told differ, and has the file decide from now on what was changed in it.
func (n *nodeConfig) heedFile(cfg node.Config) {
	settings := filepath.Join(cfg.DataDir, node.SettingsFile)
	if n.lost != nil {
		cfg.Logger.Warn("the node runs without the configuration file that it was made with", "error", n.lost,
			"hint", "give the file that the node is to have with --config, or remove "+keyConfig+" from "+settings)
	}
	for _, s := range nodeSettings {
		told, filed, used := n.told[s.key], n.filed[s.key], n.values[s.key].Origin
		if told.Text == filed.Text || told.Origin == "" || filed.Text == "" || used != told.Origin && used != filed.Origin {
			continue
		}
		unused := told.Origin
		if used == unused {
			unused = filed.Origin
		}
		cfg.Logger.Info("the configuration file says otherwise than what the node was told", "setting", s.key, "used", used, "unused", unused)
	}
	if err := n.forget(settings); err != nil {
		cfg.Logger.Warn("a change of the configuration file is not remembered: undone, it will not count", "path", settings, "error", err)
	}
}

// forget takes out of the settings what the configuration file said of those that were changed there.
func (n *nodeConfig) forget(settings string) error {
	if len(n.edited) == 0 {
		return nil
	}
	text, err := os.ReadFile(settings)
	if err != nil {
		return err
	}
	var left strings.Builder
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, ":")
		if key, ok := strings.CutPrefix(name, keyThen); !ok || !slices.Contains(n.edited, key) {
			left.WriteString(line)
		}
	}
	return disk.Replace(settings, []byte(left.String()))
}

// missing gives the settings that the node was made with, that are not kept, and that nobody has given again.
func (n *nodeConfig) missing() (keys []string) {
	for _, key := range splitList(n.told[keyAgain].Text) {
		if n.text(key) == "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// askAgain warns of what the node lacks.
func (n *nodeConfig) askAgain(cfg node.Config) {
	for _, key := range n.missing() {
		err := errs.New(errs.Invalid, "%s was given when the node was made, and is not kept because it has a password in it", key)
		cfg.Logger.Warn("the node runs without a setting that it was made with", "setting", key, "error", err,
			"hint", "give it again as "+envName(key)+", or remove "+keyAgain+" from "+filepath.Join(cfg.DataDir, node.SettingsFile))
	}
}
