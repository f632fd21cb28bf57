package dashboard_test

import "testing"

func TestPromotionSelectsTheEnvironment(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "staging")
	c.image(t, "shop")
	const page = "/projects/staging/promote?to=shop&environment=production&replace-environment=true"
	me := c.signIn(t)
	wantText(t, "the plan", c.text(t, me, page), "kontiki promote staging shop --environment production --replace-environment")
	res, body := c.submit(t, me, page, "/projects/staging/promote", nil)
	if d := c.created(t, res, body); d.Environment != "production" {
		t.Errorf("the environment is %q", d.Environment)
	}
}
