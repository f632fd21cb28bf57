package dashboard

import (
	"fmt"
	"html/template"
)

// Button is what sends a form. Who may not ask for the route sees the button with the role that it takes. project is what it is about, ""
// for the cluster.
func (f *frame) Button(class, label, route, project string) template.HTML {
	if lacks := f.Lacks(route, project); lacks != "" {
		return template.HTML(fmt.Sprintf(`<button disabled>%s</button> <small>takes the role %s</small>`, template.HTMLEscapeString(label), lacks))
	}
	return template.HTML(fmt.Sprintf(`<button class="%s">%s</button>`, class, template.HTMLEscapeString(label)))
}

// With gives a template that is a part of a page the frame beside what it shows.
func (f *frame) With(of any) part { return part{f, of} }

type part struct {
	Frame *frame
	Of    any
}
