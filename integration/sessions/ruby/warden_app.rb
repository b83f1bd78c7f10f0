# frozen_string_literal: true

# A Rack application with redis-rack and Warden.

require_relative "application"
require "redis-rack"
require "warden"

pages = lambda do |env|
  request = Rack::Request.new(env)
  warden = env["warden"]
  warden.authenticate! unless request.path.end_with?("login")
  work if request.path.start_with?("/slow")
  warden.set_user(Integer(request.params["user"])) if request.path.end_with?("login")
  request.session_options[:renew] = true if request.path == "/slow-renew"
  request.session["visits"] = request.session["visits"].to_i + 1 if %w[/visit /slow].include?(request.path)
  body = JSON.generate(user: warden.user.to_s, visits: request.session["visits"])
  warden.logout if request.path == "/logout"
  [200, { "Content-Type" => "application/json" }, [body]]
end

application = Warden::Manager.new(pages) do |config|
  config.default_scope = :user
  config.failure_app = ->(_env) { [401, {}, ["{}"]] }
  config.serialize_into_session { |id| [[id], "salt"] }
  config.serialize_from_session { |key| key[0][0] }
end

store = Redis::Store.new(REDIS.merge(namespace: "rack:session")) # the namespace of redis-rack's default URL
serve(Rack::Session::Redis.new(application, redis_store: store, expire_after: LIFETIME))
