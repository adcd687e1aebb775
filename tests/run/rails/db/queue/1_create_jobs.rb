class CreateJobs < ActiveRecord::Migration[6.1]
  def change
    create_table(:jobs) { |table| table.string :name }
  end
end
