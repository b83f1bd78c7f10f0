# frozen_string_literal: true

# The routes of rails_app.rb.

Shop.routes.draw do
  devise_for :users
  root "pages#show"
  %w[login slow-login].each { |path| post path => "pages#login" }
  %w[visit slow slow-visit].each { |path| post path => "pages#visit" }
  post "slow-renew" => "pages#renew"
  post "logout" => "pages#logout"
end
