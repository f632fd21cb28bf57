package access

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestRoleFlags(t *testing.T) {
	g := func(role fsm.UserRole, projects ...string) fsm.Grant {
		return fsm.Grant{Role: role, Projects: projects}
	}
	for _, tt := range []struct {
		roles, projects []string
		want            []fsm.Grant
	}{
		{[]string{"admin"}, nil, []fsm.Grant{g(fsm.Admin)}},
		{[]string{"deployer"}, []string{"shop", "docs"}, []fsm.Grant{g(fsm.Deployer, "shop", "docs")}},
		{[]string{"viewer", "deployer:shop,docs"}, nil, []fsm.Grant{g(fsm.Viewer), g(fsm.Deployer, "shop", "docs")}},
		{[]string{"viewer", "deployer:shop"}, []string{"docs"}, []fsm.Grant{g(fsm.Viewer, "docs"), g(fsm.Deployer, "shop")}},
		{nil, nil, nil}, {[]string{"king"}, nil, nil}, {[]string{"deployer:"}, nil, nil}, {[]string{"viewer", "deployer"}, []string{"shop"}, nil}, {[]string{"viewer:docs"}, []string{"shop"}, nil},
	} {
		got, err := (&roleFlags{roles: tt.roles, projects: tt.projects}).grants()
		if diff := cmp.Diff(tt.want, got); diff != "" || (err != nil) != (tt.want == nil) || err != nil && cli.ExitCode(err) != cli.ExitUsage {
			t.Errorf("--role %v --project %v: %v\n%s", tt.roles, tt.projects, err, diff)
		}
	}
}

func TestLoginName(t *testing.T) {
	for host, end := range map[string]string{"": "", "Ann's--MacBook.local": "-ann-s-macbook", strings.Repeat("a", 39) + "-b": "-" + strings.Repeat("a", 39)} {
		name := loginName(host, nil)
		if err := fsm.CheckName("token", name); err != nil || !strings.HasSuffix(name, end) || len(name) != len("login-")+6+len(end) {
			t.Errorf("%q gives %s: %v", host, name, err)
		}
	}
}
