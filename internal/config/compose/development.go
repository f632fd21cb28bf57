package compose

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/detect"
)

var developmentServer = regexp.MustCompile(`\b(?:php -S|artisan serve|manage\.py run(?:server(?:_plus)?)?|flask (?:--\S+ (?:[^\s-]\S* )?)*run|fastapi dev|(?:uvicorn|gunicorn)\b[^;&|]* --reload|` +
	`jekyll serve|ng serve|next dev|nodemon|(?:npm run|bun run|yarn(?: run)?|pnpm(?: run)?) (?:start:)?dev)\b`)

var developmentStage = regexp.MustCompile(`(^|[_.-])dev(elop(ment)?)?$|^dev(elop(ment)?)?[_.-]`)

// warnOfDevelopmentServer points out a compose file that is meant for development, although it runs the application.
func (s *service) warnOfDevelopmentServer() {
	key := "command"
	if developmentServer.MatchString(strings.Join(s.in.Entrypoint, " ")) {
		key = "entrypoint"
	}
	switch server := developmentServer.FindString(strings.Join(slices.Concat(s.in.Entrypoint, s.in.Command), " ")); {
	case server != "" && s.usesSource():
		s.warn(s.at(key), "%q runs a development server. Use a production command, %s", server, s.alternatives())
	case s.in.Build != nil && developmentStage.MatchString(s.in.Build.Target):
		s.warn(s.at("build", "target"), "the stage %q is meant for development. Build a production stage, %s", s.in.Build.Target, s.alternatives())
	}
}

// alternatives lists the other ways to deploy the application. It suggests a generated build only if one would work.
func (s *service) alternatives() string {
	if _, err := detect.Detect(s.tree, fsm.DefaultSpec()); err != nil {
		return "or pass -f with a compose file for production"
	}
	return "pass -f with a compose file for production, or pass --build-auto to deploy the application without the compose file"
}

// noteProductionFile points out a file such as compose.prod.yaml that is beside the first compose file and is not used.
func (l *loader) noteProductionFile() {
	first := l.app.Files[0]
	for _, infix := range []string{".prod", ".production", "-prod", "-production"} {
		name := strings.TrimSuffix(first, path.Ext(first)) + infix + path.Ext(first)
		if _, err := fs.Stat(l.tree, name); err == nil && !slices.Contains(l.app.Files, name) {
			l.note(origin{file: name}, "the file is not used. To apply it, pass -f %s -f %s, or only the second option if the file is complete", first, name)
		}
	}
}
