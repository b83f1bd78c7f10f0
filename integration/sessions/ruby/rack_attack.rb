# frozen_string_literal: true

# An application with a per-user rate limit, using rack-attack.

require_relative "application"
require "rack/attack"

Rack::Attack.cache.store = Redis.new(**REDIS)
# Windows start at fixed times. The period is long enough that no new window starts during a test.
Rack::Attack.throttle("visits", limit: Integer(ENV.fetch("LIMIT")), period: 1_000_000_000) do |request|
  request.params["user"]
end
serve(Rack::Attack.new(->(_env) { [200, { "Content-Type" => "application/json" }, ["{}"]] }))
