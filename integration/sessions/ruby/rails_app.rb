# frozen_string_literal: true

# A Rails application with Devise, SQLite, Puma and sessions in the Redis cache store. A real
# application would spread this file over its config and app directories.

require_relative "application"
require "tmpdir"
require "rails"
require "active_record/railtie"
require "action_controller/railtie"
require "devise"
require "rack/handler/puma"

ROOT = Dir.mktmpdir
ENV["DATABASE_URL"] = "sqlite3:#{ROOT}/users.sqlite3?pool=16"
Rails.env = "production"

class Shop < Rails::Application
  config.load_defaults 6.1
  config.root = ROOT
  config.paths["config/routes.rb"] = File.expand_path("rails_routes.rb", __dir__)
  config.eager_load = false
  config.cache_classes = true
  config.logger = Logger.new($stderr)
  config.log_level = :warn
  config.secret_key_base = "only for this test"
  config.cache_store = :redis_cache_store, REDIS.dup
  config.session_store :cache_store, expire_after: LIFETIME
end

Devise.setup do |config|
  require "devise/orm/active_record"
  config.stretches = 1
end

class User < ActiveRecord::Base
  devise :database_authenticatable
end

Shop.initialize!
ActiveRecord::Base.connection.create_table(:users) { |table| table.string :email, :encrypted_password }
[7, 42].each { |id| User.create!(id: id, email: "#{id}@example.com", password: "secret") }

# Recent versions of Rails check that a session still exists before they save it. This subscriber
# delays the write until after that check, as a pause of the process or the network would.
class SlowWrite
  def start(*)
    work if Thread.current[:slow_write]
    Thread.current[:slow_write] = false
  end

  def finish(*); end
end
ActiveSupport::Notifications.subscribe("cache_write.active_support", SlowWrite.new)

class ApplicationController < ActionController::Base
  skip_forgery_protection
end

class PagesController < ApplicationController
  before_action :authenticate_user!, except: :login
  before_action(if: -> { request.path.start_with?("/slow-") }) { work }

  def login
    user = User.find(params[:user])
    return head :unauthorized unless user.valid_password?(params[:password])

    sign_in(user)
    show
  end

  def show
    render json: { user: current_user.id.to_s, visits: session[:visits] }
  end

  # A visit makes the session larger than 1 KiB, so the cache store compresses it.
  def visit
    session[:visits] = session[:visits].to_i + 1
    session[:recently_viewed] = (100..160).map { |product| "/products/#{product}" }
    Thread.current[:slow_write] = request.path == "/slow"
    show
  end

  def renew
    request.session_options[:renew] = true
    show
  end

  def logout
    sign_out
    render json: {}
  end
end

Rack::Handler::Puma.run(Rails.application, Host: "127.0.0.1", Port: ENV.fetch("PORT"), Threads: "0:16", Silent: true)
