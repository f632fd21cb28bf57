package deployments

import (
	"encoding/json"
	"net/http"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Azure DevOps does not sign deliveries and names the event only in the body. Its deliveries are authenticated by the
// password in the basic authentication header.
const azure = "azure"

// noSubscription is the subscription ID in the sample events that the Test button in Azure DevOps sends.
const noSubscription = "00000000-0000-0000-0000-000000000000"

func azureDelivery(h http.Header) delivery {
	_, password, _ := (&http.Request{Header: h}).BasicAuth()
	return delivery{server: azure, verified: func(secret string) bool { return password != "" && sameToken(password)(secret) }}
}

// azureEvent holds the fields of a service hook event that describe a push.
type azureEvent struct {
	ID           string `json:"id"`
	Subscription string `json:"subscriptionId"`
	Type         string `json:"eventType"`
	Resource     struct {
		Updates []struct {
			Ref    string `json:"name"`
			Before string `json:"oldObjectId"`
			After  string `json:"newObjectId"`
		} `json:"refUpdates"`
		Repository struct {
			DefaultBranch string `json:"defaultBranch"`
		} `json:"repository"`
	} `json:"resource"`
}

// readAzure converts a verified event to a pushEvent. If several branches were pushed, it uses the first branch that
// the webhook matches.
func (d *delivery) readAzure(raw []byte, hook *fsm.Hook) (pushEvent, error) {
	var e azureEvent
	var p pushEvent
	if err := json.Unmarshal(raw, &e); err != nil {
		return p, errs.New(errs.InvalidJSON, "cannot parse the webhook delivery: %w", err).WithHint("configure the web hook for the \"Code pushed\" event, with all resource details")
	}
	d.id, d.event = e.ID, e.Type
	if e.Type != "git.push" {
		return p, nil
	}
	if d.event = "push"; e.Subscription == noSubscription {
		d.event = "test"
	}
	p.Repository.DefaultBranch = strings.TrimPrefix(e.Resource.Repository.DefaultBranch, "refs/heads/")
	for _, u := range e.Resource.Updates {
		p.Ref, p.Before, p.After = u.Ref, u.Before, u.After
		if _, why := p.branch(hook); why == "" {
			break
		}
	}
	return p, nil
}
