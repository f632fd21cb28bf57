package source

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// loaded finds what a page loads, as far as it is in the tree.
var loaded = regexp.MustCompile(`(?i)<(?:script|link)\b[^>]*?\s(?:src|href)\s*=\s*["']?(?:\./|/)?([a-z0-9_@][a-z0-9_@./-]{0,100})`)

// unrunnable are the endings of what browsers cannot use before it is built.
var unrunnable = []string{".ts", ".tsx", ".mts", ".jsx", ".vue", ".svelte", ".scss", ".sass", ".less", ".styl", ".coffee", ".elm"}

// fromPages are the builders that begin with a page. They take the plain scripts in src too, with imports that browsers cannot follow.
var fromPages = regexp.MustCompile(`\b(?:vite|parcel|rsbuild|farm|wmr|snowpack)\b`)

// outputs are the folders that builders write sites to.
var outputs = []string{"dist", "build", "out", "_site"}

// Unbuilt says, of a tree that Decide makes a site of, what shows that it is the source of one that has yet to be built, and what to
// do; "" for a site that is as it should be. A package.json alone shows nothing: its build script may write what the pages load.
func (s Survey) Unbuilt(output string) string {
	if output != "" {
		return ""
	}
	page := s.heads.of(path.Join(s.Root, indexFile))
	builder := buildScripts(s.heads.of(path.Join(s.Root, packageFile)))
	if builder == "" {
		return ""
	}
	for _, m := range loaded.FindAllSubmatch(page, -1) {
		name := string(m[1])
		if slices.Contains(unrunnable, strings.ToLower(path.Ext(name))) || strings.HasPrefix(name, "src/") && fromPages.MatchString(builder) {
			return fmt.Sprintf("%s loads %s, and %s has a build script: this looks like the source of a site, which browsers cannot show; %s",
				indexFile, name, packageFile, s.builtSite())
		}
	}
	return ""
}

// builtSite says how to deploy what a builder has written, or will write.
func (s Survey) builtSite() string {
	for _, dir := range outputs {
		if hasIndex(path.Join(s.Root, dir), s.has) {
			return fmt.Sprintf("deploy the folder %s alone, or say in %s: build: {output: %s}", dir, ProjectFile, dir)
		}
	}
	return fmt.Sprintf("build it and deploy the folder that is written, often %s", outputs[0])
}

// buildScripts gives the commands of package.json that build.
func buildScripts(file []byte) string {
	var described struct {
		Scripts map[string]any `json:"scripts"`
	}
	if json.Unmarshal(bytes.TrimPrefix(file, []byte("\ufeff")), &described) != nil {
		return "" // what it says is for others
	}
	var all []string
	for name, command := range described.Scripts {
		if text, is := command.(string); is && strings.HasPrefix(name, "build") {
			all = append(all, text)
		}
	}
	return strings.TrimSpace(strings.Join(all, "\n"))
}
