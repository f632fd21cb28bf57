package detect

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
)

var pythonVersions = []string{"3.13", "3.14", "3.12", "3.11", "3.10", "3.9", "3.8"}

// pyproject is the relevant part of pyproject.toml.
type pyproject struct {
	Project struct {
		Dependencies   []string
		RequiresPython string `toml:"requires-python"`
	}
	Tool struct{ UV uvSettings }
}

// uvSettings is the relevant part of uv.toml, or of uv's table in pyproject.toml.
type uvSettings struct {
	RequiredVersion string `toml:"required-version"`
}

func detectPython(p *project) error {
	text, manifest := p.read("pyproject.toml"), decode[pyproject](p, "pyproject.toml")
	known, poetryPython := pythonVersions, find(`^python\s*=\s*["']([^"']+)`, text)
	if p.first("uv.lock", "poetry.lock") != "" && manifest.Project.RequiresPython+poetryPython != "" {
		// Locked packages may predate the newer versions in the range.
		known = []string{"3.10", "3.11", "3.12", "3.13", "3.14"}
	}
	limits := findAll(`^(?:requires-python|python-versions) = "([^"]*<[^"]*)"`, p.read(p.first("uv.lock", "poetry.lock")))
	version := p.lockedVersion("Python", known, p.first("uv.lock", "poetry.lock"), limits, p.versionFile(".python-version"), p.versionFile("runtime.txt"), p.toolVersion("python"),
		request{manifest.Project.RequiresPython, "requires-python in pyproject.toml"},
		request{poetryPython, "pyproject.toml"},
		request{find(`^python_(?:full_)?version\s*=\s*["']([^"']+)`, p.read("Pipfile")), "Pipfile"}, p.pinnedPython())
	p.buildImage, p.runtimeImage = "python:"+version, "python:"+version+"-slim"
	p.env = []string{"PYTHONUNBUFFERED=1", "PIP_NO_CACHE_DIR=1", "PIP_DISABLE_PIP_VERSION_CHECK=1", "VIRTUAL_ENV=/opt/venv", "PATH=/opt/venv/bin:$PATH"}
	if len(p.glob("src/*.py", "src/*/__init__.py")) > 0 {
		p.env = append(p.env, "PYTHONPATH="+appDir+"/src")
	}
	p.artifacts = []string{"COPY --from=build /opt/venv /opt/venv"}
	dependencies := strings.ToLower(p.installPython(text, manifest))
	p.pretendVersion(text)
	uses := func(name string) bool {
		return find(`(?:^|["'])[ \t]*(`+strings.ReplaceAll(name, "-", "[-_.]")+`)(?:[ \t"'\[=<>~!;@]|$)`, dependencies) != ""
	}
	p.addLibraries(uses, map[string]string{"libpq5": "psycopg2?", "libmariadb3": "mysqlclient", "libmagic1": "python-magic", "libgl1": "opencv-python",
		"libglib2.0-0": "opencv-python", "libpangoft2-1.0-0": "weasyprint", "ffmpeg": "pydub|ffmpeg-python", "poppler-utils": "pdf2image", "tesseract-ocr": "pytesseract", "git": "gitpython"})
	p.rewriteCommands(strings.NewReplacer("uv run ", "", "poetry run ", "", "pipenv run ", "").Replace) // the virtual environment is active
	if manage := p.glob("manage.py", "*/manage.py"); len(manage) > 0 {
		p.django(manage[0], uses)
	} else {
		p.pythonApplication(uses)
	}
	if p.needsStart() {
		return noStart("Python", "for manage.py, a Flask or FastAPI application, main.py or app.py")
	}
	if p.has("manage.py") && p.requirementsFile()+p.first("pyproject.toml", "Pipfile") == "" && p.settings.Image+p.settings.Command == "" {
		p.warn("no requirements.txt lists the dependencies, so none is installed and the application does not start. Create it with: pip freeze >requirements.txt")
	}
	for _, server := range []string{"gunicorn", "uvicorn"} {
		if slices.Contains(strings.Fields(p.start), server) && !uses(server) {
			p.install = append(p.install, "pip install "+server)
			p.because("%s is installed automatically, because the project does not list it as a dependency", server)
		}
	}
	p.configurePythonServer(uses)
	p.addAssets(true)
	return nil
}

// configurePythonServer sets production defaults through the environment, so that the project's variables override them.
func (p *project) configurePythonServer(uses func(string) bool) {
	var env []string
	gunicorn, uvicorn := calls(p.start, "(?:python3? -m )?gunicorn"), calls(p.start, "(?:python3? -m )?uvicorn")
	if gunicorn || uvicorn { // the ingress overwrites the X-Forwarded headers
		env = append(env, "FORWARDED_ALLOW_IPS=*")
		// Socket.IO keeps its sessions in one process.
		if workers := p.workerCount(defaultMemory, 8); workers != "1" && !uses(`[\w-]*socketio`) {
			env = append(env, "WEB_CONCURRENCY="+workers)
		}
	}
	if gunicorn && !p.has("gunicorn.conf.py") && find(`\s(-[kcw]|--threads|--worker|--config)`, p.start) == "" {
		env = append(env, "GUNICORN_CMD_ARGS=--threads=8")
	}
	if uvicorn && find(`\s(--port|--uds|--fd)`, p.start) == "" {
		p.port = 8000 // its default
	}
	if uvicorn && !strings.Contains(p.start, "--host") {
		env = append(env, "UVICORN_HOST=0.0.0.0")
	}
	if env != nil {
		p.runtimeSetup = append(p.runtimeSetup, "ENV "+strings.Join(env, " "))
	}
	if p.mainFile = find(`^python3? ([\w./-]+\.py)$`, p.start); uses("flask|dash") && find(`^[^#\n]*\b(app\.run(?:_server)?)\(`, p.read(p.mainFile)) != "" {
		p.warn("%s runs Flask's development server. Set the web process in a Procfile to a command such as: gunicorn %s:app", p.mainFile, p.pythonModule(p.mainFile))
	}
}

// pythonSupport lists, for common packages that break on newer versions of Python, their first releases for Python 3.8 to 3.13.
var pythonSupport = map[string]string{
	"aiohttp": "0 0 0 3.8.3 3.9 3.10.5", "asyncpg": "0 0 0 0.27 0.29 0.30", "cffi": "0 0 0 0 1.15.1 1.17", "django": "2.1 2.1 2.1 4.1 4.2 4.2",
	"greenlet": "0 0 0 2 3 3.1", "gunicorn": "0 0 0 0 21 21", "jinja2": "0 0 2.10.2", "lxml": "4.4.1 4.5.2 4.6.3 4.9.2 4.9.3 5.3",
	"multidict": "0 0 0 6.0.3 6.0.5 6.1", "numpy": "1.17.3 1.19.3 1.21.2 1.23.2 1.26 2.1", "pandas": "0.25.2 1.1.3 1.3.3 1.5 2.1.1 2.2.3",
	"pillow": "6.2.1 8 8.3.2 9.3 10.1 11", "psycopg2": "2.8 2.8 2.8 2.9.5 2.9.9 2.9.10", "pydantic": "0 0 0 0 2.4 2.8",
	"scikit-learn": "0.22 0.24 1.0.1 1.1.3 1.3.1 1.5.2", "scipy": "1.3.2 1.5.4 1.7.2 1.9.2 1.11.2 1.14.1", "sqlalchemy": "0 0 0 0 0 2.0.31",
	"werkzeug": "0.15.5",
}

// pinnedPython requests an older version than the default if the project pins or caps a package at a release that predates it.
func (p *project) pinnedPython() (r request) {
	file := cmp.Or(p.requirementsFile(), p.first("pyproject.toml"))
	scratch := project{tree: p.tree, dir: p.dir} // the installer is not chosen yet, so no manifest is recorded
	for _, pin := range findAll(`^(?:[ \t]*["'])?([\w-]+(?:==|(?:>=?[\d.]+, ?)?<=?)\d{1,4}(?:\.\d{1,4}){0,2}(?: *;)?)`, strings.ToLower(scratch.requirements(file))) {
		if find(`(^(?:pydantic|sqlalchemy)\b.*<|<.*;)`, pin) != "" { // their earlier series gained support later, and a marker may exclude the line
			continue
		}
		pin = strings.TrimRight(pin, " ;")
		name, limit := find(`^([\w-]+)`, pin), append(numbers(find(`([\d.]+)$`, pin)), 0, 0)[:3]
		excluded := find(`(<)\d`, pin) != ""
		i := slices.IndexFunc(strings.Fields(pythonSupport[strings.TrimSuffix(strings.ReplaceAll(name, "_", "-"), "-binary")]), func(first string) bool {
			order := slices.Compare(limit, append(numbers(first), 0, 0)[:3])
			return order < 0 || order == 0 && excluded
		})
		if newest := "3." + strconv.Itoa(7+i); i >= 0 && (r.text == "" || 7+i < numbers(r.text)[1]) {
			r = request{newest, "the newest version compatible with " + pin + " in " + file}
		}
	}
	return r
}

// installPython chooses the package manager, and returns the text that lists the dependencies.
func (p *project) installPython(text string, manifest pyproject) string {
	p.buildSetup = []string{"RUN python -m venv /opt/venv"}
	version := "" // the tool's version specifier
	use := func(tool, from, install string, files ...string) {
		if tool != "pip" { // keep the tool and its dependencies out of the image
			p.buildSetup = append(p.buildSetup, "RUN python -m venv /opt/tools && /opt/tools/bin/pip install "+quote(tool+version))
			install = "/opt/tools/bin/" + install
		}
		p.manifests, p.install = append(p.manifests, p.existing(files...)...), []string{install}
		p.because("dependencies are installed with %s (%s)", tool, from)
	}
	switch pipfile := p.read("Pipfile"); {
	case p.has("uv.lock"):
		const sync = "uv sync --frozen --no-dev --inexact"
		p.buildSetup = append(p.buildSetup, "ENV UV_PROJECT_ENVIRONMENT=/opt/venv UV_PYTHON=/opt/venv/bin/python UV_NO_CACHE=1")
		version = cmp.Or(decode[uvSettings](p, "uv.toml").RequiredVersion, manifest.Tool.UV.RequiredVersion)
		if find(`\A(\d)`, version) != "" {
			version = "==" + version
		}
		if version != "" { // it may lack --no-install-local
			use("uv", "uv.lock", sync)
			p.manifests = append(p.manifests, ".")
			return text + p.read("uv.lock")
		}
		use("uv", "uv.lock", sync+" --no-install-local", "pyproject.toml", "uv.lock")
		p.prepare = []string{"/opt/tools/bin/" + sync}
		return text + p.read("uv.lock")
	case p.has("poetry.lock") || strings.Contains(text, "[tool.poetry.dependencies]") && !p.has("requirements.txt"):
		use("poetry", p.first("poetry.lock", "pyproject.toml"), "poetry install --only main --no-root --no-interaction", "pyproject.toml", "poetry.lock")
		for _, local := range findAll(`\bpath\s*=\s*["']([^"']+)`, text) {
			p.copyLocal(local)
		}
		if strings.Contains(text, ".scripts]") {
			p.prepare = []string{"/opt/tools/bin/poetry install --only-root --no-interaction"}
		}
		return text
	case p.has("Pipfile.lock") || pipfile != "" && !p.has("requirements.txt"):
		install := "pipenv install --skip-lock"
		if p.has("Pipfile.lock") {
			install = "pipenv sync"
		}
		use("pipenv", p.first("Pipfile.lock", "Pipfile"), install, "Pipfile", "Pipfile.lock")
		for _, local := range findAll(`\bpath\s*=\s*["']([^"']+)`, pipfile) {
			p.copyLocal(local)
		}
		return pipfile
	}
	if file := p.requirementsFile(); file != "" {
		use("pip", file, "pip install -r "+file)
		return p.requirements(file)
	}
	if list := manifest.Project.Dependencies; len(list) > 0 {
		use("pip", "pyproject.toml", "pip install "+quote(list...))
	}
	if strings.Contains(text, "[build-system]") {
		p.prepare = []string{"pip install --editable ."}
	}
	return text
}

// pretendVersion sets the version of a package that would read it from .git, which builds exclude. The variable is set only for the
// step that installs the package, because it also applies to dependencies that are built from source.
func (p *project) pretendVersion(pyproject string) {
	const variable = "SETUPTOOLS_SCM_PRETEND_VERSION"
	text, step := pyproject+"\n"+p.read("setup.py"), p.prepare
	if slices.Contains(p.manifests, ".") { // the requirements list the package itself
		step = p.install
	}
	dynamic := find(`^[^#\n]*(dynamic\s*=|use_scm_version)`, text) != ""
	if len(step) > 0 && dynamic && find(`^[^#\n]*(["']setuptools[-_]scm|["']hatch[-_]vcs|use_scm_version)`, text) != "" && find(`(fallback[-_]version)`, text) == "" && !p.has("PKG-INFO") {
		step[0] = variable + `="${` + variable + `:-0.0.0}" ` + step[0]
		p.because("the package's version is 0.0.0 unless %s is set, because the build has no Git history", variable)
	}
}

// requirementsFile returns the requirements for production, or "". Those that all environments share count only if nothing else
// may install the dependencies or be the application.
func (p *project) requirementsFile() string {
	file := p.first("requirements.txt", "requirements/production.txt", "requirements/prod.txt")
	if file != "" || p.settings.Image+p.settings.Command != "" || p.first("Pipfile", "Pipfile.lock", "uv.lock", "poetry.lock") != "" || p.has("package.json") && !p.has("manage.py") ||
		find(`^(\[build-system|\[tool\.poetry|dependencies\s*=)`, p.read("pyproject.toml")) != "" {
		return file
	}
	return p.first("requirements/base.txt", "requirements/common.txt")
}

// requirements returns the text of a requirements file and of those that it includes. It adds them and their local packages to
// the files that the install step needs.
func (p *project) requirements(file string) string {
	if len(p.manifests) > maxMatches || slices.Contains(p.manifests, file) || !p.has(file) {
		return ""
	}
	p.copyLocal(file)
	text := p.read(file)
	for _, local := range findAll(`^[ \t]*(?:(?:-e|--editable|-f|--find-links)[ =]*)?(?:file:)?([\w.][^\s\[#;=<>]*)`, text) {
		if local[0] == '.' || strings.Contains(local, "/") {
			p.copyLocal(local)
		}
	}
	for _, local := range findAll(`^[ \t]*(?:-e|--editable|-f|--find-links)[ =]*([\w-]+)\s*$`, text) {
		p.copyLocal(local)
	}
	texts := []string{text}
	for _, included := range findAll(`^[ \t]*(?:-r|-c|--requirement|--constraint)[ =]*(\S+)`, text) {
		if name := path.Join(path.Dir(file), included); !strings.HasPrefix(name, "..") {
			texts = append(texts, p.requirements(name))
		}
	}
	return strings.Join(texts, "\n")
}

// pythonApplication looks for a Flask or FastAPI application, and otherwise for a main program.
func (p *project) pythonApplication(uses func(string) bool) {
	framework := ""
	for _, name := range []string{"Flask", "FastAPI"} {
		if uses(strings.ToLower(name)) {
			framework = name
		}
	}
	if framework != "" {
		p.names = append(p.names, framework)
		p.because("%s (a dependency)", framework)
	}
	if !p.needsStart() {
		return
	}
	server := map[string]string{"Flask": "gunicorn --bind 0.0.0.0:$PORT ", "FastAPI": "uvicorn --host 0.0.0.0 --port $PORT "}[framework]
	files := p.glob("wsgi.py", "asgi.py", "app.py", "main.py", "*.py", "app/*.py", "src/*.py", "*/main.py", "*/app.py", "*/server.py", "*/__init__.py", "src/*/main.py", "src/*/app.py", "src/*/__init__.py", "src/*/*.py")
	files = slices.DeleteFunc(files, func(name string) bool { return server == "" || strings.Contains(name, "test") })
	var factory, required string
	for _, name := range files[:min(len(files), 100)] {
		text := p.read(name)
		if variable := find(`^(\w+)(?:\s*:\s*[\w.]+)?\s*=\s*(?:\w+\.)?(?:Flask|FastAPI|create_app\w*|get_app\w*)\(`, text); variable != "" {
			if framework == "FastAPI" { // Gunicorn cannot serve what Uvicorn does
				variable = servedVariable(text, variable)
			}
			p.start, p.startFrom = server+quote(p.pythonModule(name)+":"+variable), name
			return
		}
		if name == "app.py" && !strings.Contains(text, "def create_app(") && find(`^(app)\s*=\s*create_\w+_app\(`, text) != "" {
			p.start, p.startFrom = server+"app:app", name
			return
		}
		if factory == "" && strings.Contains(text, "def create_app(") {
			factory, required = name, find(`^def create_app\(\s*(\w+)\s*(?::[^=,)\[]+)?[,)]`, text)
		}
	}
	if required != "" {
		p.warn("create_app in %s requires the argument %s, so the start command will fail. Give it a default, or set build.start", factory, required)
	}
	main := p.first("streamlit_app.py", "main.py", "app.py", "server.py")
	switch dash := find(`^(\w+)\s*=\s*app\.server\b`, p.read(main)); {
	case factory != "" && framework == "Flask":
		p.start, p.startFrom = server+quote(p.pythonModule(factory)+":create_app()"), factory
	case factory != "":
		p.start, p.startFrom = server+"--factory "+quote(p.pythonModule(factory)+":create_app"), factory
	case dash != "" && uses("dash"):
		p.start, p.startFrom = "gunicorn --bind 0.0.0.0:$PORT "+p.pythonModule(main)+":"+dash, main
	case main != "" && uses("gradio"):
		p.start, p.startFrom = "GRADIO_SERVER_NAME=0.0.0.0 GRADIO_SERVER_PORT=$PORT python "+main, main
	case main != "" && uses("streamlit"):
		p.start, p.startFrom = "streamlit run "+main+" --server.headless true --server.address 0.0.0.0 --server.port $PORT", main
	case main != "":
		p.start, p.startFrom = "python "+main, main
	}
}

// pythonModule returns the name under which a file is imported.
func (p *project) pythonModule(file string) string {
	if !p.has("src/__init__.py") {
		file = strings.TrimPrefix(file, "src/") // src is in PYTHONPATH
	}
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(file, ".py"), "/__init__"), "/", ".")
}
