package notify

import (
	"html/template"
	"strings"
)

// page is the HTML body of an email. html/template escapes user-supplied text, and bdi isolates its direction.
var page = template.Must(template.New("mail").Parse(`<!doctype html>
<html lang="en"><head><meta charset="utf-8"><title>{{.Title}}</title></head>
<body style="font-family:sans-serif;max-width:40em">
<p><b>{{.Title}}</b></p>
<ul>{{range .Items}}
<li><bdi>{{.Text}}</bdi>{{with .Next}}<br>Next: <bdi>{{.}}</bdi>{{end}}</li>{{end}}
</ul>{{with .More}}
<p>{{.}}</p>{{end}}{{with .Link}}
<p><a href="{{.}}">Open the dashboard</a></p>{{end}}
<p style="color:#666">{{.From}}</p>
</body></html>
`))

// bodies returns an email's text and HTML bodies.
func bodies(m message) (text, html string, err error) {
	type line struct{ Text, Next string }
	data := struct {
		Title, More, Link, From string
		Items                   []line
	}{Title: m.title, More: m.more, Link: m.link(), From: footer(m)}
	lines := []string{m.title, ""}
	for _, it := range m.items {
		data.Items = append(data.Items, line{it.text, it.next})
		lines = append(lines, "* "+it.text)
		if it.next != "" {
			lines = append(lines, "  Next: "+it.next)
		}
	}
	if m.more != "" {
		lines = append(lines, "", m.more)
	}
	if data.Link != "" {
		lines = append(lines, "", data.Link)
	}
	var out strings.Builder
	err = page.Execute(&out, data)
	return strings.Join(append(lines, "", "-- ", footer(m), ""), "\n"), out.String(), err
}

func footer(m message) string {
	if m.cluster == "" {
		return "Sent by Kontiki"
	}
	return "Sent by the Kontiki cluster " + m.cluster
}
