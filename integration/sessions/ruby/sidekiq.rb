# frozen_string_literal: true

# An application that enqueues Sidekiq jobs and runs the worker in the same process.

require_relative "application"
require "net/http"
require "sidekiq"
require "sidekiq/cli"

Sidekiq.redis = REDIS

# A job that requests the URL in WORK.
class Work
  include Sidekiq::Worker

  def perform(number)
    Net::HTTP.get_response(URI("#{ENV.fetch('WORK')}?job=#{number}")).value # raises unless the status is 2xx
  end
end

Sidekiq::Launcher.new(Sidekiq.options.merge(queues: ["default"], concurrency: 4)).run
serve(lambda do |env|
  Work.perform_async(Rack::Request.new(env).params["job"])
  [200, { "Content-Type" => "application/json" }, ["{}"]]
end)
