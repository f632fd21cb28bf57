package detect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"kontiki/errs"
	"kontiki/fsm"
)

// platformHost matches a host name that another hosting platform assigns.
const platformHost = `[\w.-]*\.(?:herokuapp\.com|railway\.app|pythonanywhere\.com|onrender\.com|vercel\.app|fly\.dev)`

// platformConfig holds the settings in another hosting platform's configuration file.
type platformConfig struct {
	file              string
	mounts, variables []string
	release           string
	workers           []Process
	more              []string // fixes that only this platform needs
}

// reportPlatforms lists the settings for other platforms, which are not applied. kept are the image's volumes, and addWorker formats
// the fix for a process's name and command.
func (p *project) reportPlatforms(kept []string, addWorker string) {
	kept = slices.Concat(kept, mountedPaths(p.spec))
	for _, s := range p.stores { // placeData adds a volume for these, or warns about them
		if !s.hasCode && !s.unused {
			kept = append(kept, s.dir)
		}
	}
	for _, c := range []platformConfig{p.flyConfig(), p.renderConfig(), p.vercelConfig()} {
		var todo []string
		for _, dir := range c.mounts {
			if p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh && !slices.ContainsFunc(kept, func(to string) bool { return within(dir, to) }) {
				todo = append(todo, "add "+p.volumesFix(p.newVolume(dir))+" (if the project is live, first save the files there with kontiki exec)")
			}
		}
		if c.release != "" && p.release == "" && len(p.spec.Container.Release) == 0 {
			todo = append(todo, "set \"release\" in kontiki.yaml to: "+c.release)
		}
		for _, w := range c.workers {
			if len(p.workers) == 0 {
				todo = append(todo, fmt.Sprintf(addWorker, w.Name, w.Command))
			}
		}
		todo = append(todo, c.more...)
		variables := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(c.variables))), func(name string) bool {
			_, set := p.spec.Env[name]
			return set || find(`^(PORT|HOST|PRIMARY_REGION|FLY_\w+|\w+_ENV|(?:NODE|PYTHON|RUBY|POETRY)_VERSION|WEB_CONCURRENCY)$`, name) != ""
		})
		if len(variables) > 0 {
			todo = append(todo, "set the variables "+errs.ClipTo(strings.Join(variables, ", "), 300)+" with kontiki env set")
		}
		if todo != nil {
			p.warn("%s is not applied. If you have not done so, %s", c.file, errs.ClipTo(strings.Join(todo, "; "), 1000))
		}
	}
}

func (p *project) flyConfig() (c platformConfig) {
	type service struct{ Processes []string }
	var fly struct {
		Deploy struct {
			Release string `toml:"release_command"`
		}
		Env       map[string]any
		Processes map[string]string
		HTTP      service `toml:"http_service"`
		Services  []service
	}
	text := p.read("fly.toml")
	if empty := find(`^(processes *= *\[\])`, text); empty != "" { // earlier versions of fly launch wrote this instead of a table
		text = strings.Replace(text, empty, "", 1)
	}
	if p.output != "" || len(text) > maxTOMLSize || toml.Unmarshal([]byte(text), &fly) != nil {
		return c
	}
	for _, name := range slices.Sorted(maps.Keys(fly.Processes)) {
		serves := slices.ContainsFunc(append(fly.Services, fly.HTTP), func(s service) bool { return slices.Contains(s.Processes, name) })
		if len(fly.Processes) > 1 && !serves && name != Web && name != "app" {
			c.workers = append(c.workers, Process{name, fly.Processes[name]})
		}
	}
	c.file, c.release, c.variables = "fly.toml", fly.Deploy.Release, slices.Collect(maps.Keys(fly.Env))
	c.mounts = findAll(`^[ \t]*destination *= *["'](/[\w./-]+)`, text)
	return c
}

func (p *project) vercelConfig() platformConfig {
	c := platformConfig{file: "vercel.json"}
	var vercel struct {
		Crons    []struct{ Path string }
		Rewrites []struct{ Source, Destination string }
	}
	_ = json.Unmarshal([]byte(p.read(c.file)), &vercel) // the build does not depend on this file
	for _, cron := range vercel.Crons {
		if len(p.spec.Jobs) == 0 {
			c.more = append(c.more, "add a job to kontiki.yaml that requests "+errs.Clip(cron.Path))
		}
	}
	for _, r := range vercel.Rewrites {
		if strings.Contains(r.Destination, "://") {
			c.more = append(c.more, "make the application use "+errs.Clip(r.Destination)+" in place of "+errs.Clip(r.Source))
		}
	}
	return c
}

// renderConfig reads the Blueprint in the root of the source, which may also describe services in other folders.
func (p *project) renderConfig() platformConfig {
	c, text := platformConfig{file: "render.yaml"}, (&project{tree: p.tree, dir: "."}).read("render.yaml")
	var others []string
	hasWeb, hasStore := false, find(`^ *(databases):`, text) != ""
	for _, s := range yamlItems(text, "services") {
		kind, name, runtime := s.value("type"), s.value("name"), cmp.Or(s.value("runtime"), s.value("env"))
		command, root := cmp.Or(s.value("startCommand"), s.value("dockerCommand")), path.Join(".", s.value("rootDir"))
		own := runtime != "image" && (root == p.dir || path.Join(root, s.value("dockerContext")) == p.dir)
		site := runtime == "static" || kind == "static"
		switch {
		case kind == "redis", kind == "keyvalue":
			hasStore = true
			continue
		case !own, site != (p.output != ""), kind == "worker" && command == "", kind != "worker" && kind != "cron" && hasWeb:
			others = append(others, name)
			continue
		case kind == "worker":
			c.workers = append(c.workers, Process{name, command})
		case kind == "cron" && len(p.spec.Jobs) == 0:
			c.more = append(c.more, fmt.Sprintf("add its cron job %s to \"jobs\" in kontiki.yaml, with the schedule %q", name, s.value("schedule")))
		case kind != "cron":
			hasWeb = true
		}
		if dir := find(`\bmountPath: *["']?(/[\w./-]+)`, string(s)); dir != "" {
			if rest, inSource := strings.CutPrefix(dir, path.Join("/opt/render/project/src", p.dir)+"/"); inSource {
				dir = path.Join(appDir, rest)
			}
			c.mounts = append(c.mounts, dir)
		}
		c.release = cmp.Or(c.release, s.value("preDeployCommand"))
		c.variables = append(c.variables, findAll(`[ {]key: *["']?(\w+)`, string(s))...)
	}
	if hasStore && hasWeb && p.output == "" {
		c.more = append(c.more, "replace its databases with kontiki db add")
	}
	// A single service is the application itself, whatever its settings are.
	if others != nil && (hasWeb || len(others) > 1) {
		c.more = append(c.more, "deploy these services as separate projects: "+errs.ClipTo(strings.Join(others, ", "), 200))
	}
	return c
}

// yamlItem is a mapping in a YAML list, with its keys at the start of their lines.
type yamlItem string

// yamlItems returns the items of the block lists that have a key. It does not resolve aliases, so its time is linear.
func yamlItems(text, key string) (items []yamlItem) {
	var item []string
	flush := func() {
		if item != nil && len(items) < 50 {
			items = append(items, yamlItem(strings.Join(item, "")))
		}
		item = nil
	}
	inList, dash, keys := false, -1, 0 // the columns of the list's dashes and of the item's keys
	for line := range strings.Lines(text) {
		content := strings.TrimLeft(line, " ")
		column, trimmed := len(line)-len(content), strings.TrimSpace(content)
		switch {
		case trimmed == "" || trimmed[0] == '#':
		case inList && strings.HasPrefix(content, "- ") && (dash < 0 || column == dash):
			flush()
			dash, keys = column, len(line)-len(strings.TrimLeft(content[1:], " "))
			item = []string{line[keys:]}
		case item != nil && column >= keys:
			item = append(item, line[keys:])
		default:
			flush()
			inList, dash = strings.HasPrefix(strings.TrimPrefix(trimmed, "- "), key+":"), -1
		}
	}
	flush()
	return items
}

// value returns a scalar of the item. The lines of a literal block are joined as commands.
func (item yamlItem) value(key string) string {
	text := strings.TrimSpace(find(`^`+key+`:(.*(?:\n +.*)*)`, string(item)))
	if quoted := find(`\A("[^"\n]*"|'[^'\n]*')(?: +#.*)?\z`, text); quoted != "" {
		return quoted[1 : len(quoted)-1]
	}
	separator := " "
	if strings.HasPrefix(text, "|") {
		separator = " && "
	}
	lines := findAll(`^ *([^|>#\s].*?)(?: +#.*)?$`, text)
	return strings.ReplaceAll(strings.Join(lines, separator), `\ && `, "")
}
