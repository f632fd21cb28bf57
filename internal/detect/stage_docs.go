package detect

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// reportDocumentedVolumes warns about the directories that a docker run command in the top-level documents or the Makefile mounts
// into the project's image, and no volume keeps.
func (p *project) reportDocumentedVolumes(stage Stage) {
	files := p.glob("README*", "[Rr]eadme*", "[Mm]akefile", "*.md")
	for _, file := range files[:min(len(files), 20)] {
		dirs := p.documentedVolumes(file, stage)
		// A setting or the code may have moved the data to a mount outside the application.
		others := slices.DeleteFunc(mountedPaths(p.spec), func(dir string) bool {
			return slices.Contains(dirs, dir) || len(stage.workdir) > 1 && within(dir, stage.workdir) || within(dir, "/tmp")
		})
		var volumes []string
		for _, dir := range dirs {
			if !p.isKept(stage, dir) && len(volumes) < 8 {
				volumes = append(volumes, p.newVolume(dir, volumes...))
			}
		}
		if volumes != nil && (len(others) == 0 || !p.mayReferTo(others, p.readSources(p.nearestFiles()), appDir, stage.settings()+" "+strings.Join(p.spec.Container.Command, " "))) {
			p.warn("%s runs the image with volumes that the Dockerfile does not declare, so their data is lost when the container is replaced. Add %s", errs.Clip(file), p.volumesFix(volumes...))
			return
		}
	}
}

// documentedVolumes returns the directories for data that the docker run commands in a file mount into the project's image.
func (p *project) documentedVolumes(file string, stage Stage) (dirs []string) {
	commands := findAll(`\bdocker (?:container )?run (.*)`, lineBreak.ReplaceAllString(p.read(file), " "))
	for _, command := range commands[:min(len(commands), 20)] {
		image, mounts := parseDockerRun(command)
		if mounts == nil || !p.isOwnImage(image, file) {
			continue
		}
		for _, mount := range mounts[:min(len(mounts), 20)] {
			from, target, _ := strings.Cut(mount, ":")
			target = path.Clean(target)
			dir, inside := strings.CutPrefix(target, stage.abs(".")+"/")
			if p.isDataMount(stage, ".", from, target) && !slices.Contains(dirs, target) &&
				(inside && !p.holdsCode(dir) || !inside && (bareImage.MatchString(stage.base) || stage.isApache()) && find(systemPath, target) == "") { // another base may declare the volume
				dirs = append(dirs, target)
			}
		}
	}
	return dirs
}

// parseDockerRun returns the image and the writable mounts, as SOURCE:TARGET, in the arguments of docker run. It returns nothing if
// a command follows the image, because that is probably a task and not the server.
func parseDockerRun(arguments string) (image string, mounts []string) {
	arguments = regexp.MustCompile(`(?i)\$[({](?:shell )?(?:pwd|curdir)[)}]|\$pwd|\x60pwd\x60`).ReplaceAllString(arguments, ".")
	arguments = regexp.MustCompile(`\x60#[^\x60]*\x60|\x60.*| #.*`).ReplaceAllString(arguments, "")
	words := findAll(`((?:"[^"]*"|'[^']*'|\$\([^)]*\)|\S)+)`, arguments)
	for i := 0; i < len(words); i++ {
		flag, value, joined := strings.Cut(words[i], "=")
		switch {
		case !strings.HasPrefix(flag, "-") && (i+1 == len(words) || words[i+1][0] == '-'):
			return strings.Trim(flag, `"'`), mounts
		case !strings.HasPrefix(flag, "-"):
			return "", nil
		case !joined && i+1 < len(words) && find(`^(-[ditP]+|-\w\d.*|--(?:rm|detach|init|interactive|tty|privileged|read-only))$`, flag) == "":
			i++
			value = words[i]
		}
		if mount := find(`^([^:]+:/[\w./-]+)(?::(?:rw|z|Z))?$`, strings.NewReplacer(`"`, "", "'", "").Replace(value)); mount != "" && (flag == "-v" || flag == "--volume") {
			mounts = append(mounts, mount)
		}
	}
	return "", nil
}

// isOwnImage reports whether an image has the name of the project's package or README title, or of an image that a file builds.
func (p *project) isOwnImage(image, file string) bool {
	name, _, _ := strings.Cut(path.Base(image), ":")
	names := findAll(`\bdocker (?:buildx )?build .*?(?:-t|--tag)[ =]["']?(?:\S*/)?([^\s:"']+)`, p.read(file))
	names = append(names, find(`\A\s*# +([\w.-]+)[ \t]*$`, p.read(p.first("README.md", "readme.md", "Readme.md"))))
	for _, manifest := range []string{"package.json", "composer.json", "pyproject.toml", "Cargo.toml", "go.mod"} {
		names = append(names, find(`^\s*(?:"name": *"|name *= *["']|module )(?:[\w@./-]*/)?([\w.-]+)`, p.read(manifest)))
	}
	return name != "" && slices.ContainsFunc(names, func(own string) bool { return strings.EqualFold(own, name) })
}
