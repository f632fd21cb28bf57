package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// assetPattern matches the local scripts and stylesheets that a page loads.
var assetPattern = regexp.MustCompile(`(?i)<(?:script|link)\b[^>]*?\s(?:src|href)\s*=\s*["']?(?:\./|/)?([a-z0-9_@][a-z0-9_@./-]{0,100})`)

// sourceExtensions lists the file extensions that browsers cannot use without a build step.
var sourceExtensions = []string{".ts", ".tsx", ".mts", ".jsx", ".vue", ".svelte", ".scss", ".sass", ".less", ".styl", ".coffee", ".elm"}

// htmlBundlers matches bundlers whose entry point is an HTML page. With them, even plain scripts in src have imports that
// browsers cannot resolve.
var htmlBundlers = regexp.MustCompile(`\b(?:vite|parcel|rsbuild|farm|wmr|snowpack)\b`)

// outputs are the folders that builders write sites to.
var outputs = []string{"dist", "build", "out", "_site"}

// UnbuiltWarning returns a warning with a hint if a site looks like unbuilt source code, or "" otherwise. A package.json alone
// is not enough evidence: its build script may generate the files that the pages load.
func (s Survey) UnbuiltWarning(output string) string {
	if output != "" {
		return ""
	}
	page := s.heads.of(path.Join(s.Root, indexFile))
	builder := buildScripts(s.heads.of(path.Join(s.Root, packageFile)))
	if builder == "" {
		return ""
	}
	for _, m := range assetPattern.FindAllSubmatch(page, -1) {
		name := string(m[1])
		if slices.Contains(sourceExtensions, strings.ToLower(path.Ext(name))) || strings.HasPrefix(name, "src/") && htmlBundlers.MatchString(builder) {
			return fmt.Sprintf("%s loads %s, and %s has a build script, so this looks like unbuilt source code that will not work in a browser. To fix this, %s",
				indexFile, name, packageFile, s.builtSite(""))
		}
	}
	return ""
}

// builtSite returns a hint on how to deploy the build output. usual is the generator's default folder, or "" if it is unknown.
func (s Survey) builtSite(usual string) string {
	usual = cmp.Or(usual, outputs[0])
	for _, dir := range append([]string{usual}, outputs...) {
		if hasIndex(path.Join(s.Root, dir), s.has) {
			return fmt.Sprintf("deploy only the folder %s, or add \"build: {output: %s}\" to %s", dir, dir, ProjectFile)
		}
	}
	return fmt.Sprintf("build the site and deploy its output folder (often %s/)", usual)
}

// buildScripts returns the build commands in a package.json.
func buildScripts(file []byte) string {
	var described struct {
		Scripts map[string]any `json:"scripts"`
	}
	if json.Unmarshal(bytes.TrimPrefix(file, []byte("\ufeff")), &described) != nil {
		return "" // validating package.json is not our job
	}
	var all []string
	for name, command := range described.Scripts {
		if text, is := command.(string); is && strings.HasPrefix(name, "build") {
			all = append(all, text)
		}
	}
	return strings.TrimSpace(strings.Join(all, "\n"))
}
