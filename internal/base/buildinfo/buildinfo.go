// Package buildinfo names this build and the released versions.
package buildinfo

import (
	_ "embed" // embeds VERSION
	"runtime/debug"
	"strings"
)

//go:embed VERSION
var number string

// Version identifies this build, as in 0.4.0+1a2b3c4d: the number in the file VERSION, and the commit if it is known. The commit
// lets an upgrade tell two builds of one number apart. The linker may set Version.
var Version string

// Commits maps each released version to its commit.
var Commits = map[string]string{
	"0.1.0": "112726b",
	"0.2.0": "95c9a5f",
	"0.3.0": "a0a66357",
}

func init() {
	if Version != "" {
		return
	}
	var settings []debug.BuildSetting
	if info, ok := debug.ReadBuildInfo(); ok {
		settings = info.Settings
	}
	Version = strings.TrimSpace(number) + metadata(settings)
}

// metadata returns the suffix that names the commit of a build, in the same form as the Makefile, or "" if it is unknown.
func metadata(settings []debug.BuildSetting) string {
	var commit, dirty string
	for _, s := range settings {
		switch {
		case s.Key == "vcs.revision":
			commit = "+" + s.Value[:min(8, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = ".dirty"
		}
	}
	if commit == "" {
		return ""
	}
	return commit + dirty
}

// Display formats the version that a node, binary or backup reports. Releases before 0.4.0 report only their commit, so it
// adds their number. Comparisons and JSON use the reported value.
func Display(reported string) string {
	for name, commit := range Commits {
		if strings.HasPrefix(reported, commit[:7]) { // git abbreviates a commit to at least seven digits
			return name + "+" + reported
		}
	}
	return reported
}
