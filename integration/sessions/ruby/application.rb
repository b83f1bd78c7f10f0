# frozen_string_literal: true

# Settings, HTTP server and session pages shared by the test applications in this directory. The
# pages are documented in ../application_test.go.

require "json"
require "net/http"
require "rack"
require "redis"

LIFETIME = Integer(ENV.fetch("LIFETIME")) # seconds

# Options for redis-rb and for the libraries that wrap it.
REDIS = {
  url: "redis://#{ENV.fetch('MASTER_NAME')}",
  sentinels: ENV.fetch("SENTINELS").split(",").map do |address|
    %i[host port].zip(address.split(":")).to_h.merge(password: ENV["SENTINEL_PASSWORD"])
  end,
  role: :master,
  password: ENV["REDIS_PASSWORD"],
  db: Integer(ENV.fetch("DB")),
  # By default redis-rb reconnects only once, which does not outlast an election.
  reconnect_attempts: 60, reconnect_delay: 0.05, reconnect_delay_max: 0.5
}.freeze

# The session pages. The surrounding middleware loads and saves the session.
PAGES = lambda do |env|
  request = Rack::Request.new(env)
  session = request.session
  if request.path == "/login"
    request.session_options[:renew] = true
    session["user"] = request.params["user"]
    session["visits"] = 0
  end
  next [401, {}, ["{}"]] unless session["user"]

  session["visits"] += 1 if request.path == "/visit"
  body = JSON.generate(user: session["user"], visits: session["visits"])
  session.destroy if request.path == "/logout"
  [200, { "Content-Type" => "application/json" }, [body]]
end

# Runs a slow operation by requesting the URL in WORK.
def work
  url = URI(ENV.fetch("WORK"))
  Net::HTTP.start(url.host, url.port, read_timeout: nil) { |http| http.get("/") }
end

# Serves an application until the process is killed.
def serve(application)
  Rack::Handler::WEBrick.run(
    application, Host: "127.0.0.1", Port: Integer(ENV.fetch("PORT")), AccessLog: [], Logger: WEBrick::Log.new(File::NULL)
  )
end
