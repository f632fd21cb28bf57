package detect

import "testing"

func TestSetupThatOnlyAScriptRunsGetsAWarning(t *testing.T) {
	const block, silent = "if __name__ == '__main__':\n    port = int(get())\n\n", "!production server"
	launcher := func(code string) string {
		return flaskWith("") + files("run.py", "from app import app\n"+code+block+"    app.run()")
	}
	checkCases(t, map[string]productionCase{
		"tables":         {flaskWith(block + "    with app.app_context():\n        db.create_all()\n    app.run()"), []string{"app.py runs db.create_all() only as"}},
		"own function":   {flaskWith("def init_db():\n    pass\n" + block + "    init_db()\n    scheduler.start()"), []string{"runs init_db(), scheduler.start() only as"}},
		"through main":   {flaskWith("def main():\n    init_db()\n    app.run()\n" + block + "    main()"), []string{"runs init_db() only as"}},
		"assignments":    {flaskWith("def f():\n    model.predict()\n" + block + "    model = joblib.load(f)\n    app.secret_key = k"), []string{"model = ..., app.secret_key = ..."}},
		"also on import": {flaskWith("init_db()\n" + block + "    init_db()"), []string{silent}},
		"only a server":  {flaskWith(block + "    print('hello')\n    socketio.run(app)"), []string{silent}},
		"own command":    {flaskWith(block+"    init_db()") + files("Procfile", "web: python app.py"), []string{silent}},
		"launcher":       {launcher("db.create_all()\n"), []string{"run.py runs db.create_all(), but the production server starts from app.py"}},
		"its routes":     {launcher("import routes\nimport os\n") + files("routes.py", "@app.route('/')"), []string{"runs import routes, but"}},
		"plain launcher": {launcher("def unused():\n    db.drop_all()\n"), []string{silent}},
	})
}

func TestUvicornServesWhatTheScriptDoes(t *testing.T) {
	fastAPI := func(code string) string {
		return files("requirements.txt", "fastapi", "main.py", "app = FastAPI()\nboth = socketio.ASGIApp(sio, app)\n"+code)
	}
	checkCases(t, map[string]productionCase{
		"object":  {fastAPI("    uvicorn.run(both)"), []string{"main:both"}},
		"string":  {fastAPI(`    uvicorn.run("main:both", reload=True)`), []string{"main:both"}},
		"Flask":   {flaskWith("both = WsgiToAsgi(app)\nuvicorn.run(both)"), []string{"app:app"}},
		"unknown": {fastAPI("    uvicorn.run(other)"), []string{"main:app"}},
	})
}

func TestStepsOfAReplacedStartScriptAreNamed(t *testing.T) {
	scripts := func(text string) string {
		return files("package.json", `{"dependencies": {"express": "4"}, "scripts": {`+text+`}}`, "index.js", "app.listen()")
	}
	checkCases(t, map[string]productionCase{
		"variables": {scripts(`"prestart": "KEY='a b' knex migrate:latest && mysql -psecret && seed mysql://u:secret@db", "start": "nodemon index.js"`),
			[]string{"does not run: knex migrate:latest && mysql … && seed …."}},
		"prestart": {scripts(`"prestart": "knex migrate:latest", "start": "nodemon index.js"`), []string{"does not run: knex migrate:latest."}},
		"kept":     {scripts(`"start": "knex migrate:latest && nodemon index.js"`), []string{"!does not run"}},
		"harmless": {scripts(`"prestart": "npm install", "start": "nodemon index.js"`), []string{"!does not run"}},
		"not used": {scripts(`"start": "node index.js", "db": "drizzle-kit migrate"`) + files("drizzle/0.sql", ""), []string{"migrations do not run"}},
	})
}

func TestAServedProjectDirectoryGetsAWarning(t *testing.T) {
	checkCases(t, map[string]productionCase{
		"root":   {expressWith("app.use(express.static(__dirname))"), []string{"app.js serves the project's own directory"}},
		"folder": {expressWith("app.use(express.static(__dirname + '/public'))"), []string{"!own directory"}},
	})
}

func TestVercelsJobsAndProxiesAreNamed(t *testing.T) {
	const settings = `{"crons": [{"path": "/api/daily"}], "rewrites": [{"source": "/v1", "destination": "https://example.org"}, {"source": "/(.*)", "destination": "/"}]}`
	checkCases(t, map[string]productionCase{
		"both": {expressWith("") + files("vercel.json", settings), []string{"vercel.json is not applied", "requests /api/daily", "in place of /v1", "!(.*)"}},
	})
}
