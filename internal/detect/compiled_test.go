package detect

import (
	"strings"
	"testing"
)

func TestJava(t *testing.T) {
	const spring = "<artifactId>spring-boot-maven-plugin</artifactId>"
	wrapper := func(version string) string {
		return files("gradlew", "#!/bin/sh", "gradle/wrapper/gradle-wrapper.properties", `distributionUrl=https\://example.org/gradle-`+version+"-bin.zip")
	}
	jar, application := files("gradle/wrapper/gradle-wrapper.jar", ""), files("build.gradle.kts", "plugins {\n    application\n}")
	checkCases(t, map[string]productionCase{
		"Spring Boot":        {files("pom.xml", spring+"<java.version>1.8</java.version>"), []string{"Java 8, Spring Boot", "FROM maven:3-eclipse-temurin-8 ", "eclipse-temurin:8-jre", "java -Dserver.port=$PORT -jar app.jar"}},
		"short-term Java":    {files("pom.xml", spring+"<java.version>19</java.version>"), []string{"Java 21"}},
		"modules":            {files("pom.xml", "<module>api</module>", "api/pom.xml", spring, "api/target/old.jar", ""), []string{"sh target api/target", "rm -rf -- api/target"}},
		"Quarkus":            {files("build.gradle", "id 'io.quarkus'"), []string{"gradle:8-jdk21", "-Dquarkus.http.port=$PORT", "sh build\n"}},
		"toolchain":          {files("build.gradle", "id 'org.springframework.boot' version '3'\nlanguageVersion = JavaLanguageVersion.of(22)") + wrapper("8.10") + jar, []string{"eclipse-temurin:22-jdk", "./gradlew --no-daemon clean assemble", "chmod +x -- gradlew"}},
		"application":        {application + wrapper("7.6") + jar, []string{"Java 17", "clean installDist", "start command: ./start-app"}},
		"wrapper lacks JAR":  {application + wrapper("9.1"), []string{"gradle:9-jdk21", "!./gradlew"}},
		"Vaadin":             {files("pom.xml", spring+"<id>production</id><artifactId>vaadin-maven-plugin</artifactId>"), []string{" -Pproduction package"}},
		"another profile":    {files("pom.xml", spring+"<id>production</id>"), []string{"!-Pproduction"}},
		"Maven runs npm":     {files("pom.xml", spring+"<executable>npm</executable>", "package.json", "{}"), []string{"/opt/node", "npm install"}},
		"Git plugin":         {files("pom.xml", spring+"<artifactId>git-commit-id-maven-plugin</artifactId>"), []string{" -Dmaven.gitcommitid.skip=true package"}},
		"copied app.jar":     {files("pom.xml", "", "Procfile", "web: cp target/a.jar app.jar && java -jar app.jar"), []string{"!test -e app.jar"}},
		"Procfile's app.jar": {files("pom.xml", "", "Procfile", "web: java -jar -Xmx1g app.jar"), []string{"(test -e app.jar || sh -c ", " sh target)"}},
		"Procfile":           {files("build.gradle", "task stage(dependsOn: 'build')", "Procfile", "web: java -jar build/libs/a.jar", "system.properties", "java.runtime.version=11"), []string{"Java 11", "clean stage", "!app.jar"}},
		"credentials":        {files("pom.xml", spring, "settings.xml", ""), []string{"--settings settings.xml", "rm -f /app/settings.xml"}},
		"library":            {files("pom.xml", "<!-- "+spring+" -->"), []string{"found a Java project, but no start command"}},
		"WAR":                {files("pom.xml", "<packaging>war</packaging>"), []string{"requires an application server"}},
		"Android":            {files("settings.gradle", "", "app/build.gradle", "id 'com.android.application'"), []string{"Android application"}},
		"front end":          {files("pom.xml", spring) + nodeFiles("vite", "build", "vite build"), []string{"detected Java"}},
		"tool of a Node.js":  {files("pom.xml", "<mainClass>Tool</mainClass>", "server.js", listens) + nodeFiles("express"), []string{"detected Node.js"}},
	})
}

func TestRust(t *testing.T) {
	crate := func(dir, name, more, main string) string {
		return files(dir+"Cargo.toml", "[package]\nname = \""+name+"\"\n"+more, dir+"src/main.rs", main)
	}
	const axum = "[dependencies]\naxum = \"0.8\""
	checkCases(t, map[string]productionCase{
		"fixed port": {crate("", "shop", axum, `TcpListener::bind("0.0.0.0:3000")`) + files("Cargo.lock", `name = "openssl-sys"`),
			[]string{"--path . --locked --bin shop", "start command: bin/shop", "EXPOSE 3000", " openssl "}},
		"PORT":      {crate("", "shop", axum, `env::var("PORT").unwrap_or("0.0.0.0:3000")`), []string{"EXPOSE 8080", "!--locked"}},
		"loopback":  {crate("", "shop", axum, `.bind(("127.0.0.1", 8080))`), []string{"warning: src/main.rs listens only on the loopback address"}},
		"Rocket":    {crate("", "shop", "[dependencies.rocket]", ""), []string{"ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT exec bin/shop"}},
		"workspace": {files("Cargo.toml", "[workspace]\nmembers = [\"crates/*\"]") + crate("crates/cli/", "cli", "", "") + crate("crates/site/", "site", axum, ""), []string{"--path crates/site --bin site"}},
		"default":   {crate("", "shop", `default-run = "serve"`, "") + files("src/bin/serve.rs", ""), []string{"start command: bin/serve"}},
		"ambiguous": {files("Cargo.toml", "[package]\nname = \"a\"", "src/bin/b.rs", "", "src/bin/c/main.rs", ""), []string{"binary targets found: b, c"}},
		"Procfile":  {crate("", "shop", "", "") + files("Procfile", "web: ./target/release/shop"), []string{"ln -s ../bin target/release"}},
		"cargo run": {crate("", "shop", "", "") + files("Procfile", "web: cargo run"), []string{"cargo, which is not in the image"}},
		"library":   {files("Cargo.toml", "[package]\nname = \"a\"", "src/lib.rs", ""), []string{"has no binary target"}},
		"front end": {crate("", "shop", "[dependencies]\nyew = \"0.21\"", ""), []string{"Cargo alone does not build"}},
		"native":    {crate("", "addon", "", "") + files("server.js", listens) + nodeFiles("express"), []string{"detected Node.js"}},
	})
}

func TestRustDefaultsAreChecked(t *testing.T) {
	server := func(code string) string {
		return files("Cargo.toml", "[package]\nname = 'shop'\n[dependencies]\naxum = '1'", "src/main.rs", "", "src/options.rs", code)
	}
	const (
		listen = "#[arg(short, long, default_value = \"127.0.0.1:8080\")]\npub listen: SocketAddr,\n"
		data   = "#[clap(\nlong,\nenv = \"SHOP_DATA\",\ndefault_value = \"./state\"\n)]\ndata_dir: PathBuf,\n"
	)
	checkCases(t, map[string]productionCase{
		"address":            {server(listen), []string{"to: bin/shop --listen 0.0.0.0:$PORT\n"}},
		"after the fix":      {server(listen) + files("kontiki.yaml", "build: {start: 'bin/shop -l 0.0.0.0:$PORT'}"), []string{"!warning"}},
		"host and port":      {server("#[arg(long, default_value_t = Ipv4Addr::LOCALHOST)]\nhost: Ipv4Addr,\n#[arg(long = \"http\", default_value_t = 3000)]\nport: u16,"), []string{"to: bin/shop --host 0.0.0.0 --http $PORT\n"}},
		"reads PORT":         {server("#[arg(long, env, default_value_t = 3000)]\nport: u16,"), []string{"!warning"}},
		"configured port":    {server("#[arg(long, default_value_t = 3000)]\nport: u16,") + files("kontiki.yaml", "port: 3000"), []string{"!warning"}},
		"builder":            {server("const ADDR: &str = \"localhost:81\";\nArg::new(\"bind\")\n.env(\"BIND\")\n.default_value(ADDR);"), []string{"to: BIND=0.0.0.0:$PORT bin/shop\n"}},
		"constant":           {server(`const LISTEN_ADDR: &str = "127.0.0.1:8080";`), []string{"src/options.rs listens only on the loopback address"}},
		"another server":     {server(`const SMTP_HOST: &str = "localhost";`), []string{"!warning"}},
		"data":               {server(data), []string{"unless SHOP_DATA is set, no volume keeps the application's files in /app/state", "!VOLUME"}},
		"data on a volume":   {server(data) + files("kontiki.yaml", `volumes: ["state:/app/state"]`), []string{"!warning"}},
		"data in /var":       {server(`static DATA_DIR: &str = "/var/lib/shop";`), []string{`["shop:/var/lib/shop"]`}},
		"name of a database": {server(`const DATABASE: &str = "shop"; const STORE_PATH: &str = "/api/store";`), []string{"!warning"}},
	})
}

func TestSQLxFixMatchesItsVersion(t *testing.T) {
	with := func(version string) string {
		return files("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\nsqlx = { version = \""+version+"\" }", "src/main.rs", `query!("select 1")`)
	}
	checkCases(t, map[string]productionCase{
		"old": {with("0.6.2"), []string{"sqlx-cli 0.6, commit sqlx-data.json"}},
		"new": {with("0.8"), []string{"commit the .sqlx folder"}},
	})
}

func TestGoServerIsChosenAmongPrograms(t *testing.T) {
	const tool, thin, server = "package main", "package main\nimport \"example.com/shop/app\"", "package main\nhttp.ListenAndServe(address, nil)"
	programs := func(pairs ...string) string {
		input := files("go.mod", "module example.com/shop")
		for i := 0; i < len(pairs); i += 2 {
			input += files("cmd/"+pairs[i]+"/main.go", pairs[i+1])
		}
		return input
	}
	checkCases(t, map[string]productionCase{
		"only one listens":       {programs("shop", tool, "gateway", server), []string{"start command: bin/gateway "}},
		"client and daemon":      {programs("shop", thin, "preview", server, "shopd", server), []string{"start command: bin/shop ", "cmd/shopd may be the server"}},
		"only a server's name":   {programs("seed", tool, "shop-server", thin), []string{"start command: bin/shop-server "}},
		"usual name listens":     {programs("shop", server, "shopd", server), []string{"start command: bin/shop "}},
		"usual name may listen":  {programs("shop", thin, "preview", server), []string{"start command: bin/shop "}},
		"ambiguous":              {programs("shop", tool, "admin", server, "store", server), []string{"no start command"}},
		"another program's port": {programs("shop", server, "preview", "package main\nhttp.ListenAndServe(\":4000\", nil)"), []string{"!4000"}},
	})
}

func TestDataSourceInSpringProfilesIsNoted(t *testing.T) {
	const url, silent = "spring.datasource.url=jdbc:postgresql://db/shop", "!SPRING_PROFILES_ACTIVE"
	live := files("src/main/resources/application-live.properties", url)
	checkCases(t, map[string]productionCase{
		"only in a profile": {springWith("shop.name=a") + live, []string{"the data source is configured only in Spring profiles: live;"}},
		"also by default":   {springWith(url) + live, []string{silent}},
		"selected":          {springWith("spring.profiles.active=live") + live, []string{silent}},
		"only for tests":    {springWith("") + files("src/main/resources/application-test.properties", url), []string{silent}},
	})
}

func TestSpringProfilesThatLoseDataAreNotSuggested(t *testing.T) {
	const url, lost = "spring.datasource.url=jdbc:postgresql://db/shop", "embedded database"
	const h2 = "spring-boot-maven-plugin\n<dependency>\n<artifactId>h2</artifactId>\n</dependency>"
	profile := func(name, text string) string {
		return files("web/src/main/resources/application-"+name+".properties", text)
	}
	module := files("pom.xml", "spring-boot-maven-plugin", "web/src/main/resources/application.properties", "shop.name=a")
	live := module + profile("live", url)
	checkCases(t, map[string]productionCase{
		"in a module":       {live, []string{"only in Spring profiles: live;", "!" + lost}},
		"in memory":         {live + profile("demo", "spring.datasource.url=jdbc:h2:mem:shop"), []string{"profiles: live;"}},
		"drops its tables":  {live + profile("ci", url+"\nspring.jpa.hibernate.ddl-auto=create-drop") + profile("qa", url+"\nspring.liquibase.drop-first=true"), []string{"profiles: live;"}},
		"embedded":          {live + files("pom.xml", h2), []string{"warning: without a profile, the application uses an " + lost, "profiles: live;"}},
		"only in memory":    {module + profile("demo", "spring.datasource.url=jdbc:h2:mem:shop") + files("pom.xml", h2), []string{lost, "!Spring profiles"}},
		"embedded, profile": {live + files("pom.xml", h2, "kontiki.yaml", "build: {start: java -Dspring.profiles.active=live -jar app.jar}"), []string{"!" + lost}},
	})
}

func TestRustVariablesWithADataFileGetAWarning(t *testing.T) {
	crate := func(code string) string {
		return files("Cargo.toml", "[package]\nname = 'shop'", "src/main.rs", code, "src/names.rs", `pub const ORDERS: &str = "SHOP_ORDERS";`)
	}
	const lookup, write = "env::var_os(names::ORDERS)\n.unwrap_or_else(|| \"orders.csv\".into());\n", "fs::write(path, all);"
	silent := []string{"!no volume"}
	checkCases(t, map[string]productionCase{
		"constant":      {crate(lookup + write), []string{"in orders.csv (src/main.rs)", `["data:/data"]`, "SHOP_ORDERS=/data/orders.csv", "!VOLUME"}},
		"literal":       {crate(`env::var("STATE").unwrap_or("state.json".into());` + write), []string{"STATE=/data/state.json"}},
		"own constant":  {crate(write) + files("src/store.rs", `const ORDERS: &str = "OWN";`+lookup), []string{"setting OWN=/data/orders.csv"}},
		"no constant":   {crate(strings.Replace(lookup, "ORDERS", "OTHER", 1) + write), silent},
		"only read":     {crate(lookup), silent},
		"in the source": {crate(lookup+write) + files("orders.csv", ""), silent},
		"settings":      {crate(`env::var("CONFIG").unwrap_or("shop.json".into());` + write), silent},
	})
}
