# A Rails application with three databases, for ../test_applications.py. It knows nothing of dust.
require "rails"
require "action_controller/railtie"
require "active_record/railtie"

class Notes < Rails::Application
  config.root = __dir__
  config.eager_load = false
  config.logger = Logger.new($stderr, level: :warn)
  config.log_level = :warn
  config.secret_key_base = "for this test only"
  config.active_record.dump_schema_after_migration = false
  routes.append { resources :notes, only: %i[index create] }
end

Rails.application.initialize!
Rails.application.load_tasks
Rake::Task["db:prepare"].invoke
ActiveRecord::Base.establish_connection(:primary)

class QueueRecord < ActiveRecord::Base
  self.abstract_class = true
  connects_to database: { writing: :queue }
end

class CacheRecord < ActiveRecord::Base
  self.abstract_class = true
  connects_to database: { writing: :cache }
end

class Note < ActiveRecord::Base; end
class Job < QueueRecord; end
class Entry < CacheRecord; end

class NotesController < ActionController::API
  def index
    render json: { notes: Note.count, jobs: Job.count, entries: Entry.count }
  end

  # The job is written while the main database's transaction is open, so each needs a write lock of its own.
  def create
    Rails.root.join("storage/uploads").tap(&:mkpath).join(params[:name]).write(params[:name])
    note = Note.transaction do
      Note.create!(name: params[:name]).tap { Job.create!(name: params[:name]) }
    end
    Entry.create!(name: note.name)
    render json: note
  end
end

run Rails.application
