package dashboard

import (
	"fmt"
	"html/template"
)

// Button renders a submit button. If the user lacks the role for the route, the button is disabled and names that role.
// project is "" for cluster-wide actions.
func (f *layout) Button(class, label, route, project string) template.HTML {
	if lacks := f.Lacks(route, project); lacks != "" {
		return template.HTML(fmt.Sprintf(`<button disabled>%s</button> <small>requires the %s role</small>`, template.HTMLEscapeString(label), lacks))
	}
	return template.HTML(fmt.Sprintf(`<button class="%s">%s</button>`, class, template.HTMLEscapeString(label)))
}

// With passes the page layout and a value to a partial template.
func (f *layout) With(of any) part { return part{f, of} }

type part struct {
	Layout *layout
	Of     any
}
