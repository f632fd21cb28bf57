package api

// DNSChecks is the response to GET /api/projects/{project}/dns.
type DNSChecks struct {
	Items []DNSCheck `json:"items"` // one for each of the project's custom domains
}

// DNSCheck compares a domain's DNS records with the cluster's addresses.
type DNSCheck struct {
	Domain  string      `json:"domain"`
	Status  DNSStatus   `json:"status"`
	Records []DNSRecord `json:"records"`         // the records to create
	Found   []string    `json:"found,omitempty"` // the addresses that the domain resolves to
	// Private is true if Records point to node addresses that are not reachable from the internet.
	Private bool `json:"private,omitempty"`
}

// DNSRecord is a DNS record.
type DNSRecord struct {
	Type  string `json:"type"` // A, AAAA or CNAME
	Name  string `json:"name"`
	Value string `json:"value"`
}

// DNSStatus is the result of a DNSCheck.
type DNSStatus string

// The values of DNSStatus.
const (
	DNSValid    DNSStatus = "valid"    // all of the domain's addresses belong to the cluster
	DNSMissing  DNSStatus = "missing"  // the domain has no address
	DNSMismatch DNSStatus = "mismatch" // none of its addresses belongs to the cluster; it may be behind a proxy or CDN
	DNSPartial  DNSStatus = "partial"  // only some of its addresses belong to the cluster
	DNSUnknown  DNSStatus = "unknown"  // the lookup failed
)
