# A visit counter: a web service, a store with a volume, and a migration. Build the program, then deploy this folder:
#
#   CGO_ENABLED=0 go build -o examples/compose/counter ./examples/compose
#   kontiki deploy examples/compose --project counter
#
# It also runs with docker compose up.
services:
  web:
    build: .
    command: web
    environment:
      GREETING: ${GREETING:-Hello}
      STORE: http://store:7000
    ports:
      - "8080:8080"
    depends_on:
      - store

  store:
    build: .
    command: store
    volumes:
      - data:/data
    depends_on:
      migrate:
        condition: service_completed_successfully

  migrate:
    build: .
    command: migrate
    volumes:
      - data:/data

volumes:
  data:
