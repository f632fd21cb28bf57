package dashboard

import "testing"

func TestHintsShowTheirCommands(t *testing.T) {
	for hint, want := range map[string]string{
		"ask an administrator": "<bdi>ask an administrator.</bdi>",
		"kontiki peers":        `<code class="cmd">kontiki peers</code>`,
		"see what is wrong: kontiki status a; kontiki logs a": `<bdi>see what is wrong:</bdi> <code class="cmd">kontiki status a</code> <code class="cmd">kontiki logs a</code>`,
		"update them, then see `kontiki upgrade`":             `<bdi>update them, then see</bdi> <code class="cmd">kontiki upgrade</code>`,
		"try it: kontiki channel test a; the rest follows":    `<bdi>try it:</bdi> <code class="cmd">kontiki channel test a</code> <bdi>The rest follows.</bdi>`,
		"store it with: kontiki credential set, and name it":  "<bdi>store it with: kontiki credential set, and name it.</bdi>",
		"start kontiki with Docker":                           "<bdi>start kontiki with Docker.</bdi>",
		"<b>: kontiki <i>":                                    `<bdi>&lt;b&gt;:</bdi> <code class="cmd">kontiki &lt;i&gt;</code>`,
	} {
		if got := string(renderHint(hint)); got != want {
			t.Errorf("%q is shown as %s, want %s", hint, got, want)
		}
	}
}

func TestCommonCertificateProblemIsShownOnce(t *testing.T) {
	rows := make([]hostRow, 4)
	rows[0].Reason, rows[1].Reason, rows[2].Reason = "one", "two", "two"
	if common := extractCommonReason(rows); common.Reason != "two" || rows[0].Reason != "one" || rows[1].Reason+rows[2].Reason != "" {
		t.Errorf("the common reason is %q, and the rows are %+v", common.Reason, rows)
	}
	if common := extractCommonReason(rows); common.Reason != "" || rows[0].Reason != "one" {
		t.Errorf("the reason %q of a single host is shown as common", common.Reason)
	}
}
