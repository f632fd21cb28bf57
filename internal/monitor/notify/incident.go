package notify

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/opsgenie"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/pagerduty"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"kontiki/errs"
	"kontiki/fsm"
)

// maxIncidents is the maximum number of notices per batch for a paging service. Each notice takes one request, and the
// whole batch must stay within sendTimeout and the service's rate limit.
const maxIncidents = 20

// isPager reports whether a service tracks incidents, which stay open until they are resolved by their key.
func isPager(service string) bool { return service == "opsgenie" || service == "pagerduty" }

// incidents splits a message into one message per event. Each alert has its own incident. A project's failed
// deployments share one incident, which the project's next successful deployment resolves.
func incidents(m message) (all []message) {
	for _, n := range settled(m.notices) {
		one := message{cluster: m.cluster, dashboard: m.dashboard, notices: []*fsm.Notice{n}, items: []item{describe(n, m.notices)}, worst: fsm.SeverityInfo,
			resolves: n.Event == fsm.NoticeOver || n.Event == fsm.NoticeDeployed}
		if one.title = title(one.notices); weight(n) > 0 {
			one.worst = n.Severity
		}
		switch {
		case n.Kind != "":
			one.incident = digest(n.Kind, n.Object)
		case n.Event == EventTest:
			one.incident = digest(n.ID)
		default:
			one.incident = digest("deployment", m.cluster, n.Project, strconv.FormatBool(n.Preview))
		}
		if m.fenced { // it must not resolve the recovered cluster's incidents
			one.incident = digest("fenced", one.incident)
		}
		all = append(all, one)
	}
	return all
}

func pagerdutyParams(m message) types.Params {
	p := types.Params{"severity": m.worst, "action": "trigger", "dedup_key": m.incident}
	if m.resolves {
		p["action"] = "resolve"
	}
	return p
}

// routingKey matches the path of a PagerDuty URL.
var routingKey = regexp.MustCompile(`^/[A-Za-z0-9]{32}$`)

// pagerdutyService also accepts the keys of Event Orchestrations, which the library rejects for not being hexadecimal. The library
// gets a placeholder, which is replaced in each request.
type pagerdutyService struct {
	pagerduty.Service
	key    string
	client types.HTTPClient
}

var placeholderKey = strings.Repeat("0", 32)

// Initialize implements types.Service.
func (s *pagerdutyService) Initialize(u *url.URL, logger types.StdLogger) error {
	s.key, u = strings.TrimPrefix(u.Path, "/"), u.Clone()
	u.Path = "/" + placeholderKey
	return s.Service.Initialize(u, logger)
}

// SetHTTPClient implements types.HTTPClientSetter.
func (s *pagerdutyService) SetHTTPClient(client types.HTTPClient) {
	s.client = client
	s.Service.SetHTTPClient(s)
}

// Do implements types.HTTPClient. The key is as long as its placeholder; see routingKey.
func (s *pagerdutyService) Do(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	const field = `"routing_key":"`
	r.Body, r.GetBody = io.NopCloser(strings.NewReader(strings.Replace(string(body), field+placeholderKey, field+s.key, 1))), nil
	return s.client.Do(r)
}

// opsgenieParams names the event in the alert's message, which is limited to 130 characters.
func opsgenieParams(m message) types.Params {
	headline := m.title + ": " + bare(domainless(unlinked(m.items[0].text)))
	return types.Params{types.TitleKey: errs.ClipTo(headline, opsgenie.MaxMessageLength-len("…")), "alias": m.incident}
}

// closeOpsgenieAlert closes the alert with the given alias, which the library cannot do. call records the result.
func closeOpsgenieAlert(call *caller, to *opsgenie.Config, alias string) {
	alerts := "/v2/alerts"
	if strings.EqualFold(to.Host, "api.atlassian.com") { // Jira Service Management
		alerts = "/jsm/ops/integration" + alerts
	}
	target := fmt.Sprintf("https://%s:%d%s/%s/close?identifierType=alias", to.Host, to.Port, alerts, alias)
	r, err := http.NewRequest(http.MethodPost, target, strings.NewReader(`{"source":"Kontiki"}`))
	if err != nil {
		return // call.called stays false, so post reports an invalid URL
	}
	r.Header.Set("Authorization", "GenieKey "+to.APIKey)
	r.Header.Set("Content-Type", "application/json")
	_, _ = call.Do(r) // Do records any failure in call, and has already closed the response body
}
