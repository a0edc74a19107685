"""The programs as their users run them, in folders by subject."""
