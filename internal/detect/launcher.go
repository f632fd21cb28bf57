package detect

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// A generated start command replaces the author's way to start the application. This file reports the steps that only that way runs.

const (
	// pythonBody matches the indented lines after a statement.
	pythonBody = `((?:[ \t#].*\n|\r?\n)*)`
	// pythonRun matches the call that starts a development server.
	pythonRun = `^[^#\n]*\b((?:\w*app\w*|socketio|uvicorn)\.run(?:_server)?)\(`
	// startsServer matches the calls that a production server replaces, or that have no lasting effect.
	startsServer = `(?i)(\brun|serve|main|print|\blog|exit|^os\.|^sys\.|parser|browser|timer|freeze_support|dotenv)`
)

var pythonDefinition = regexp.MustCompile(`(?m)^(?:async def|def|class) .*\n` + pythonBody)

// reportPythonLauncher warns about the setup in a script that starts a development server. Gunicorn and Uvicorn only import the
// application's module.
func (p *project) reportPythonLauncher() {
	if extension(p.startFrom) != ".py" || find(`\b(gunicorn|uvicorn) `, p.start) == "" {
		return
	}
	module := p.read(p.startFrom) + "\n"
	block := find(`^if __name__ *== *["']__main__["'] *:.*\n`+pythonBody, module)
	imported := strings.Replace(module, block, "", 1)
	if main := find(`^def main\(.*\n`+pythonBody, module); main != "" && strings.Contains(block, "main(") {
		block, imported = block+main, strings.Replace(imported, main, "", 1)
	}
	if steps := p.skippedSteps(block, imported); steps != "" {
		p.warn("%s runs %s only as a script, not under a production server. Move what the application needs out of the block "+
			"if __name__ == \"__main__\"", p.startFrom, steps)
	}
	for _, name := range p.existing("run.py", "main.py", "index.py", "server.py", "app.py") {
		text := p.read(name) + "\n"
		if name == p.startFrom || find(pythonRun, text) == "" || find(`^from (`+regexp.QuoteMeta(p.pythonModule(p.startFrom))+`) import`, text) == "" {
			continue
		}
		if steps := p.skippedSteps(pythonDefinition.ReplaceAllString(text, ""), imported); steps != "" {
			p.warn("%s runs %s, but the production server starts from %s instead. Move what the application needs there", name, steps, p.startFrom)
		}
	}
}

// skippedSteps lists the statements of a script that set up the application, and that the imported code lacks.
func (p *project) skippedSteps(script, imported string) string {
	var steps []string
	add := func(step, pattern string) {
		if len(steps) < 20 && !slices.Contains(steps, step) && find(pattern, imported) == "" {
			steps = append(steps, step)
		}
	}
	lines := strings.Split(script, "\n")
	for _, line := range lines[:min(len(lines), 200)] {
		line = strings.TrimSpace(line)
		call, setting := find(`^@?([\w.]+)\(`, line), find(`^(\w+\.(?:secret_key|layout|wsgi_app|config\[["']\w+["']\])) *=[^=]`, line)
		module, variable := find(`^import (\w+)$`, line), find(`^(\w+) *= *[\w.]*(?i:load)\w*\(`, line)
		switch {
		case call != "" && find(startsServer, call) == "":
			add(call+"()", `^[ \t]*(`+regexp.QuoteMeta(call)+`)\(`)
		case setting != "" && find(`(DEBUG|RELOAD)`, setting) == "":
			add(setting+" = ...", `^(`+regexp.QuoteMeta(setting)+`) *=`)
		case module != "" && p.has(module+".py") && find(`(@\w+\.(?:route|get|post|callback)\()`, p.read(module+".py")) != "":
			add(line, `import .*\b(`+module+`)\b`)
		case variable != "" && find(`\b(`+variable+`)[.(\[]`, imported) != "":
			add(variable+" = ...", `^(`+variable+`) *= *[\w.]+\(`)
		}
	}
	return errs.ClipTo(strings.Join(steps, ", "), 200)
}

// servedVariable returns the variable of a module that its call of uvicorn.run serves, or otherwise fallback. It may wrap the application.
func servedVariable(module, fallback string) string {
	name := find(`^[^#\n]*\buvicorn\.run\(\s*(?:app *= *)?(?:["'][\w.]+:)?(\w+)`, module)
	if name == "" || find(`^(`+name+`) *=.*\b`+fallback+`\b`, module) == "" {
		return fallback
	}
	return name
}

// reportDroppedSteps warns about the commands that precede the server in a start script that has been replaced.
func (p *project) reportDroppedSteps(manifest packageJSON) {
	steps := strings.Split(manifest.Scripts["prestart"]+"&&"+manifest.Scripts["start"], "&&")
	var dropped []string
	for _, step := range steps[:len(steps)-1] {
		step = strings.TrimSpace(step)
		built := len(p.build) > 0 && find(`(build|tsc|compile)`, step) != ""
		if step != "" && !built && !strings.Contains(p.start+p.release, step) && find(`^(?:npx )?(rimraf|rm|set|export|cd|echo|clear|cls|kill-port|npm (?:i|install|ci|(?:run )?(?:lint|test)))\b`, step) == "" {
			dropped = append(dropped, commandName(step))
		}
	}
	if dropped != nil && len(p.spec.Container.Release) == 0 {
		p.warn("the start script is replaced, so this does not run: %s. If the application needs it, set it as release in kontiki.yaml, or as a part of build.command",
			errs.ClipTo(strings.Join(dropped, " && "), 200))
	}
}

// commandName shortens a command to the words before its first option or URL. It omits those and the variables, which may have a password.
func commandName(command string) string {
	name := find(`^(?:(?:cross-env|env) +)?(?:\w+=(?:"[^"]*"|'[^']*'|\S)* +)*((?:[\w.][\w./:-]*(?: +|$))*)`, command)
	if strings.HasSuffix(command, name) && name != "" {
		return name
	}
	return name + "…"
}

// reportServedRoot warns about a server whose static files are the whole project.
func (p *project) reportServedRoot(sources []sourceFile) {
	const root = `(?:__dirname|process\.cwd\(\)|path\.(?:join|resolve)\(__dirname(?:, *["']\.?/?["'])?\)|["']\./?["'])`
	for _, s := range sources {
		if s.hasAny("static(", "StaticFiles(", "http.Dir(") && (!strings.Contains(s.name, "/") || extension(s.name) == ".go") &&
			find(`((?:express\.static\(|StaticFiles\(directory=|FileServer\(http\.Dir\()`+root+`)[,)]`, s.text) != "" {
			p.warn("%s serves the project's own directory as static files, so visitors can download its code and any keys or data in it. Serve a folder such as public instead", s.name)
			return
		}
	}
}
