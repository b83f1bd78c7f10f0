# frozen_string_literal: true

# Settings, HTTP server and session pages shared by the test applications in this directory. The
# pages are documented in ../application_test.go.

require "json"
require "rack"
require "redis"

LIFETIME = Integer(ENV.fetch("LIFETIME")) # seconds

# Options for redis-rb and for the libraries that wrap it.
REDIS = {
  url: "redis://#{ENV.fetch('MASTER_NAME')}",
  sentinels: ENV.fetch("SENTINELS").split(",").map { |address| %i[host port].zip(address.split(":")).to_h },
  role: :master,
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

# Serves an application until the process is killed.
def serve(application)
  Rack::Handler::WEBrick.run(
    application, Host: "127.0.0.1", Port: Integer(ENV.fetch("PORT")), AccessLog: [], Logger: WEBrick::Log.new(File::NULL)
  )
end
