package dashboard

import (
	"bytes"
	"cmp"
	"embed"
	"html/template"
	"net/http"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

//go:embed web
var web embed.FS

// frame is what all pages have around their own content.
type frame struct {
	Theme   string // light, dark or "" for the browser's
	Cluster string // its base domain
	Verdict verdict
	Name    string // of the template
	Title   string
	Section string // of the navigation
	Events  string
	Every   int64  // seconds, as of view
	Pulse   string // what was so when the page was made
	Node    string // that answers
	AsOf    time.Time
	Stale   bool // nobody confirms that things are still so
	Data    any
	Me      api.Me
	zips    bool // the browser takes gzip

	health   api.MonitoringHealth
	settings fsm.Settings
}

// staleAfter is from when on a state that no leader confirms is not called the present one.
const staleAfter = 3 * time.Second

// frame asks for what every page shows.
func (v *visit) frame() (*frame, error) {
	f := &frame{Theme: theme(v.Request), zips: takesGzip(v.Request)}
	if err := v.ask.get("/api/me", nil, &f.Me); err != nil {
		return f, err
	}
	v.ask.tokenID = f.Me.ID
	if err := v.ask.get("/api/cluster/settings", nil, &f.settings); err != nil {
		return f, err
	}
	f.Cluster = f.settings.BaseDomain
	var err error
	if f.health, err = v.site.health.get(v, answerTo[api.MonitoringHealth]("/api/monitoring/health")); err != nil {
		return f, err
	}
	f.Verdict, f.Pulse = judge(f.health), pulseOf(v.ask, f.health)
	v.around = f
	return f, nil
}

func (f *frame) fill(v *visit, shown view) {
	f.Name, f.Title, f.Data, f.Events = shown.name, shown.title, shown.data, cmp.Or(shown.events, own+"events")
	f.Every = int64(shown.every.Seconds())
	f.Section = strings.SplitN(strings.TrimPrefix(v.URL.Path, "/"), "/", 2)[0]
	f.Node, f.AsOf = v.ask.node, v.now
	if v.ask.stale > staleAfter {
		f.Stale, f.AsOf = true, v.now.Add(-v.ask.stale)
	}
}

// templates are the pages by name, each with the layout around it.
var templates = parse()

func parse() map[string]*template.Template {
	files, err := web.ReadDir("web")
	if err != nil {
		panic(err) // it is in the program
	}
	out := map[string]*template.Template{}
	for _, f := range files {
		name, page := strings.CutSuffix(f.Name(), ".html")
		if page && name != "layout" {
			out[name] = template.Must(template.New("layout.html").Funcs(words).ParseFS(web, "web/layout.html", "web/"+f.Name()))
		}
	}
	return out
}

// render answers with a whole page or, when that fails, with none of it.
func render(w http.ResponseWriter, status int, f *frame) {
	var out bytes.Buffer
	if err := templates[f.Name].Execute(&out, f); err != nil {
		http.Error(w, "the page cannot be shown because of a bug in Kontiki: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if f.zips {
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.WriteHeader(status)
	send(w, out.Bytes(), f.zips)
}
