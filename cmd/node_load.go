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

// The settings saved when a node was created (node_save.go) are read at every start. They keep overriding the
// configuration file until a value in the file is edited; from then on the file decides that setting.

// recall loads the saved settings from the data directory, and the saved configuration file unless another one is
// specified.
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
		return nil // run as if no configuration file had been specified
	}
	n.file = told[keyConfig].Text
	if err := n.readFile(keys); err != nil {
		return err
	}
	n.preferTold(dir)
	return nil
}

// preferTold makes the saved settings and the node's current addresses override the configuration file values that have
// not been edited since the node was created.
func (n *nodeConfig) preferTold(dir string) {
	if id, err := node.LoadIdentity(dir); err == nil { // a missing identity is reported elsewhere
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

// heedFile logs differences between the configuration file and the saved settings, and permanently hands edited
// settings over to the file.
func (n *nodeConfig) heedFile(cfg node.Config) {
	settings := filepath.Join(cfg.DataDir, node.SettingsFile)
	if n.lost != nil {
		cfg.Logger.Warn("running without the configuration file that the node was created with", "error", n.lost,
			"hint", "specify the file with --config, or remove "+keyConfig+" from "+settings)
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
		cfg.Logger.Info("the configuration file differs from the saved settings", "setting", s.key, "used", used, "unused", unused)
	}
	if err := n.forget(settings); err != nil {
		cfg.Logger.Warn("cannot record a change to the configuration file: reverting that change will restore the saved setting", "path", settings, "error", err)
	}
}

// forget removes the recorded original values of the settings that were edited in the configuration file.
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

// missing returns the settings that were not saved because they contain a password, and were not passed again.
func (n *nodeConfig) missing() (keys []string) {
	for _, key := range splitList(n.told[keyAgain].Text) {
		if n.text(key) == "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// askAgain logs a warning for each missing setting.
func (n *nodeConfig) askAgain(cfg node.Config) {
	for _, key := range n.missing() {
		err := errs.New(errs.Invalid, "%s was set when the node was created, but was not saved because it contains a password", key)
		cfg.Logger.Warn("running without a setting that the node was created with", "setting", key, "error", err,
			"hint", "set it again with "+envName(key)+", or remove "+keyAgain+" from "+filepath.Join(cfg.DataDir, node.SettingsFile))
	}
}
