package httpapi

// Document is the OpenAPI document of the whole API.
func Document() []byte { return document((&server{}).routes()) }

// Cell exports cell for tests.
var Cell = cell

// Shaped returns the routes that have a declared shape, as method and path, split by whether they are in the route
// table.
func Shaped() (known, unknown []string) {
	rows := map[string]bool{}
	for _, r := range (&server{}).routes() {
		rows[r.method+" "+r.path] = true
	}
	for key := range shapes {
		if rows[key] {
			known = append(known, key)
		} else {
			unknown = append(unknown, key)
		}
	}
	return known, unknown
}

// CheckCertificate exports the validation of uploaded certificates.
var CheckCertificate = checkCertificate

// Routes returns the routes that require a token and those that do not, as method and path.
func Routes() (known, open []string) {
	for _, r := range (&server{}).routes() {
		if r.open {
			open = append(open, r.method+" "+r.path)
		} else {
			known = append(known, r.method+" "+r.path)
		}
	}
	return known, open
}
